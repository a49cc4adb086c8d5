package cachefs

import (
	"fmt"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
)

// Image is a volume at one point in time. Its methods behave like those of store.Store.
type Image interface {
	Get(key []byte) ([]byte, bool, error)
	Scan(lower, upper []byte, visit func(key, value []byte) error) error
	ExportTo(w store.Want, old store.Content) (store.Content, error)
}

// ReadOnly returns a file system that reads from an image. Only methods that do not modify the
// volume may be called, and only from one goroutine. It is cheap to create and must not be closed.
func ReadOnly(im Image, keys *seal.Keys) *FS {
	fs := unopened(Config{State: &imageState{im, keys, map[record.BlobID]chunkID{}}, Keys: keys, Now: time.Now})
	fs.reaper.retry.Stop()
	return fs
}

// imageState adapts an Image to the State interface.
type imageState struct {
	Image
	keys *seal.Keys
	// chunks maps blobs back to the chunks that were read, because an Image looks up data by chunk.
	chunks map[record.BlobID]chunkID
}

func (s *imageState) Get(key []byte) ([]byte, bool, error) {
	value, ok, err := s.Image.Get(key)
	if k, _ := meta.ParseKey(key); ok && err == nil && k.Kind == meta.KeyChunk {
		var row meta.Chunk
		row, err = meta.DecodeChunk(value)
		s.chunks[row.Blob] = chunkID{k.Ino, k.Number}
	}
	return value, ok, err
}

func (*imageState) Answer(_, _ uint64) ([]byte, bool) { return nil, false }

func (*imageState) Locate(blob record.BlobID, first, count uint32) (store.Extent, error) {
	return store.Extent{Blob: blob, First: first, Seals: make([]record.Seal, count)}, nil
}

func (s *imageState) Read(e store.Extent, dst []byte) error {
	id, blocks := s.chunks[e.Blob], meta.BitmapOf(e.First, uint32(len(e.Seals)))
	c, err := s.ExportTo(store.Want{Ino: id.ino, Chunk: id.index, Blob: e.Blob, Blocks: blocks},
		store.Content{Data: dst[:0:len(dst)]})
	if err != nil {
		return err
	} else if c.Blocks != blocks {
		return fmt.Errorf("snapshot is missing %d blocks", blocks.Without(c.Blocks).Count())
	}
	copy(dst, c.Data)
	for i := range c.Seals {
		if err := s.keys.OpenBlock(&c.Seals[i], dst[i*record.BlockSize:][:record.BlockSize]); err != nil {
			return err
		}
	}
	return nil
}
