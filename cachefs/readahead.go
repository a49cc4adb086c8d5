package cachefs

import (
	"sync"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/telemetry"
)

// Replicas reads blocks that the State has, from whichever replica is expected to be fastest. Its
// methods are called concurrently.
type Replicas interface {
	// Read is like State.Read. io may be nil.
	Read(io *telemetry.IO, at store.Extent, dst []byte) error
	// UsesPeers reports whether reads may leave this node, where the kernel does not read ahead.
	UsesPeers() bool
	// ReadAhead announces a Read of the blocks [first, first+count) of a blob. It must not block.
	ReadAhead(blob record.BlobID, first, count uint32)
}

func (fs *FS) readExtent(io *telemetry.IO, at store.Extent, dst []byte) error {
	if fs.cfg.Replicas != nil {
		return fs.cfg.Replicas.Read(io, at, dst)
	}
	return fs.cfg.State.Read(at, dst)
}

const (
	// streamBytes is the size from which a read may be part of a stream.
	streamBytes = 64 << 10
	// maxChunksAhead keeps the disks of three replicas busy.
	maxChunksAhead = 9
)

// streams detects sequential reads. A file may have several, as the disk of a block volume does.
type streams struct {
	mu     sync.Mutex
	recent [8]stream // most recently advanced first
}

type stream struct {
	at        chunkID // the furthest chunk that was read
	length    uint64  // in chunks
	announced uint64  // the chunk after the last one that was read ahead
}

// advance records a read in a chunk, and returns the chunks [from, to) to read ahead.
func (s *streams) advance(id chunkID) (from, to uint64) {
	const reordering = 2 // chunks by which concurrent requests of a stream can overtake each other
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.recent {
		r := &s.recent[i]
		if r.at.ino != id.ino || id.index+reordering < r.at.index || id.index > r.at.index+reordering {
			continue
		} else if id.index <= r.at.index {
			return 0, 0
		}
		from, to = max(r.announced, id.index+1), id.index+1+min(3*r.length, maxChunksAhead)
		s.replace(i, stream{at: id, length: r.length + 1, announced: to})
		return from, to
	}
	s.replace(len(s.recent)-1, stream{at: id})
	return 0, 0
}

func (s *streams) replace(i int, with stream) {
	copy(s.recent[1:], s.recent[:i])
	s.recent[0] = with
}

// readAhead announces the chunks that follow a read, if it is part of a stream. No lock may be held.
func (fs *FS) readAhead(ino meta.Ino, off uint64, n int) {
	if n < streamBytes || fs.cfg.Replicas == nil || !fs.cfg.Replicas.UsesPeers() {
		return
	}
	for index, end := fs.streams.advance(chunkID{ino, off / record.ChunkSize}); index < end; index++ {
		ch := fs.preloadChunk(chunkID{ino, index})
		for first, count := range ch.Blocks.Runs() {
			if count*record.BlockSize >= streamBytes {
				fs.cfg.Replicas.ReadAhead(ch.Blob, first, count)
			}
		}
	}
}
