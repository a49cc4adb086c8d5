package cold

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
)

// On a disk at its limit, a prefetched chunk is written, read, decrypted and evicted again within
// milliseconds. Read-ahead therefore streams such a chunk: it stays evicted, and its plaintext waits
// in memory.
//
//  1. stream downloads the chunk and recomputes the seal of every block.
//  2. ReadPrefetched serves a block only if that seal is the one that the store has now. A write,
//     a truncation or a state transfer thus needs no invalidation.
//  3. Drop-behind discards the chunk. If the chunk should stay on the disk after all, is not read
//     soon, or is needed by anything but a file operation, spill moves it to the store.

const (
	maxStreamed = 2 * aheadChunks // chunks in memory; further chunks are prefetched to the disk
	spillAfter  = 2 * time.Second // time after which a streamed chunk is moved to the store
)

// streamedChunk is the verified plaintext of a chunk. It is immutable.
type streamedChunk struct {
	seals  []record.Seal // in block order
	plain  []byte        // one block for each seal
	buffer *[]byte       // backs plain
	since  time.Time
}

// streamed holds the streamed chunks of a replica.
type streamed struct {
	slots   chan struct{} // semaphore for the chunks, including those being downloaded
	added   chan struct{} // wakes runDropBehind
	buffers sync.Pool     // of *[]byte

	mu     sync.RWMutex // held for reading while a chunk's plaintext is copied
	chunks map[chunkID]*streamedChunk
}

func (m *streamed) init() {
	m.slots, m.added = make(chan struct{}, maxStreamed), make(chan struct{}, 1)
	m.buffers.New = func() any { return new(make([]byte, 0, record.ChunkSize+record.BlockSize)) }
	m.chunks = map[chunkID]*streamedChunk{}
}

// reserve returns an empty chunk, or nil if there are maxStreamed. The caller must pass the chunk
// to add or free.
func (m *streamed) reserve() *streamedChunk {
	select {
	case m.slots <- struct{}{}:
		return &streamedChunk{buffer: m.buffers.Get().(*[]byte)}
	default:
		return nil
	}
}

func (m *streamed) free(c *streamedChunk) {
	m.buffers.Put(c.buffer)
	<-m.slots
}

// add publishes a chunk. The caller must hold the chunk's lock, and have checked has.
func (m *streamed) add(id chunkID, c *streamedChunk) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c.since, m.chunks[id] = time.Now(), c
	select {
	case m.added <- struct{}{}:
	default:
	}
}

// take removes a chunk, which the caller must free. It returns nil if there is none.
func (m *streamed) take(id chunkID) *streamedChunk {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.chunks[id]
	delete(m.chunks, id)
	return c
}

func (m *streamed) has(id chunkID) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.chunks[id] != nil
}

func (m *streamed) bytes() int64 { return int64(len(m.slots)) * record.ChunkSize }

// olderThan lists the chunks that have been in memory for at least age.
func (m *streamed) olderThan(age time.Duration) (ids []chunkID) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for id, c := range m.chunks {
		if time.Since(c.since) >= age {
			ids = append(ids, id)
		}
	}
	return ids
}

func (m *streamed) read(id chunkID, seals []record.Seal, dst []byte) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	c := m.chunks[id]
	if c == nil {
		return false
	}
	at, _ := slices.BinarySearchFunc(c.seals, seals[0].Block, func(s record.Seal, block uint32) int {
		return cmp.Compare(s.Block, block)
	})
	if !slices.Equal(c.seals[at:min(at+len(seals), len(c.seals))], seals) {
		return false
	}
	copy(dst, c.plain[at*record.BlockSize:][:len(seals)*record.BlockSize])
	return true
}

// ReadPrefetched implements cachefs.Prefetcher.
func (t *Tier) ReadPrefetched(ino meta.Ino, chunk uint64, at store.Extent, dst []byte) bool {
	if len(at.Seals) == 0 || !t.ahead.streamed.read(chunkID{ino, chunk}, at.Seals, dst) {
		return false
	}
	if s := t.watched.Load(); s != nil {
		s.NoteRead(at.Blob, meta.BitmapOf(at.First, uint32(len(at.Seals))))
	}
	return true
}

// stream downloads a chunk into memory. It returns false if the chunk must be downloaded to the
// store instead, for example because its blocks are partly local or in several packs.
func (t *Tier) stream(ctx context.Context, id chunkID, h *store.Holding) (bool, error) {
	m, from := &t.ahead.streamed, t.reading.Load()
	if from == nil || h.Evicted != h.Blocks {
		return false, nil
	}
	unlock, err := t.chunks.lock(ctx, id)
	if err != nil {
		return false, err
	}
	defer unlock()
	if m.has(id) {
		return true, nil
	}
	pieces, err := from.LocateReadable(ctx, h.Want)
	if err != nil || len(pieces) != 1 || same(&pieces[0], h, true) != h.Blocks {
		return false, err
	}
	c := m.reserve()
	if c == nil {
		return false, nil
	}
	if c.plain, c.seals, err = from.ReadPlain(ctx, pieces[0], *c.buffer); err != nil {
		m.free(c)
		return false, err
	}
	m.add(id, c)
	return true, nil
}

// spill moves a chunk from memory to the store, if it is streamed. The caller must hold the chunk's
// lock.
func (t *Tier) spill(s *store.Store, id chunkID) error {
	c := t.ahead.streamed.take(id)
	if c == nil {
		return nil
	}
	defer t.ahead.streamed.free(c)
	h, err := s.Evictor.Holding(id.ino, id.chunk)
	if err != nil {
		return err
	}
	content := store.Content{Ino: id.ino, Chunk: id.chunk, Blob: h.Blob}
	sealed := make([]byte, len(c.plain)+seal.Spare)
	for i, sl := range c.seals {
		if !h.Evicted.Has(sl.Block) || h.Seals[sl.Block] != sl {
			continue
		}
		block := c.plain[i*record.BlockSize:][:record.BlockSize]
		if err := t.cfg.Catalogue.Keys.Block(&sl, sealed[len(content.Seals)*record.BlockSize:], block); err != nil {
			return err
		}
		content.Blocks.Set(sl.Block)
		content.Seals = append(content.Seals, sl) // the store compares it once more
	}
	if content.Data = sealed[:len(content.Seals)*record.BlockSize]; len(content.Data) == 0 {
		return nil
	}
	return (&fetch{t: t, s: s}).fill(content)
}
