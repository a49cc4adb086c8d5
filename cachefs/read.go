package cachefs

import (
	"errors"
	"fmt"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/sharedbuf"
	"github.com/remora-storage/remora/telemetry"
)

// Read reads into dst starting at off, and returns the number of bytes read before EOF. The rest of
// dst may be overwritten.
func (fs *FS) Read(caller *Caller, ino meta.Ino, off uint64, dst []byte) (int, error) {
	fs.readAhead(ino, off, len(dst))
	fs.readNeighborsAhead(ino, off)
	for f := (fetcher{fs: fs, caller: caller}); ; {
		n, err := fs.read(caller.IO, ino, off, dst)
		caller.IO.ReadDisk()
		if err != nil {
			if err = f.fetch(err); err == nil {
				continue
			}
		}
		return n, err
	}
}

func (fs *FS) read(io *telemetry.IO, ino meta.Ino, off uint64, dst []byte) (int, error) {
	fs.preloadRange(ino, off, len(dst))
	var seen *store.Extent
	cache, _ := fs.cfg.State.(sealCache)
	for {
		p := plan{cache: cache, io: io}
		fs.mu.RLock()
		n, err := p.read(fs, ino, off, dst)
		fs.mu.RUnlock()
		if err != nil {
			return 0, err
		}
		if len(p.uncached) > 0 {
			// Plan again, so that all seals are from one state of the file. If they have left the
			// cache by then, the new plan waits for them.
			p.loadSeals(fs)
			cache = nil
			continue
		}
		missingErr := p.fill(fs)
		if missingErr == nil {
			return n, nil
		}
		// A checksum mismatch has two possible causes. If the block was overwritten concurrently,
		// the retry finds a new seal or finds the block in the overlay. If the block is corrupt,
		// the retry finds the same seal.
		at := missingErr.at
		if !errors.Is(missingErr, store.ErrStale) || seen != nil && at.Blob == seen.Blob && at.First == seen.First && sameSeals(at.Seals, seen.Seals) {
			return 0, missingErr
		}
		seen = at
	}
}

func sameSeals(a, b []record.Seal) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range a {
		if a[i] != b[i] {
			return false
		}
	}
	return true
}

// sealCache is a State that keeps only some seals in memory.
type sealCache interface {
	// SealsInMemory reports whether Locate would find these blocks without reading from the disk.
	SealsInMemory(blob record.BlobID, first, count uint32) bool
}

// plan lists the blocks that a read must still load after FS.mu is released.
type plan struct {
	io     *telemetry.IO
	pieces []piece
	err    error
	// If cache is set, blocks whose seals are not in it go to uncached instead of pieces. A read that
	// waited for the disk under FS.mu would block the next change, and all reads behind that change.
	cache    sealCache
	uncached []blockRun
}

// blockRun is a range of blocks in a blob.
type blockRun struct {
	blob         record.BlobID
	first, count uint32
}

// loadSeals brings the seals of p.uncached into the cache. FS.mu must not be held.
func (p *plan) loadSeals(fs *FS) {
	for _, r := range p.uncached {
		_, _ = fs.cfg.State.Locate(r.blob, r.first, r.count) // the next plan reports any error
	}
}

// piece is a run of blocks in the store, or a single block in the overlay, with its destination.
// Whole blocks are read directly into dst. A partial block is read into a buffer and copied from
// offset skip.
type piece struct {
	id   chunkID
	at   store.Extent
	over *overBlock
	held *sharedbuf.Buffer // keeps the data of over valid after its record is applied
	dst  []byte
	skip int
	// absent is set if the blocks are evicted. Only a Prefetcher can then supply them.
	absent error
}

// read copies inline data, zeroes holes and locates all other blocks of a read. fs.mu must be held.
func (p *plan) read(fs *FS, ino meta.Ino, off uint64, dst []byte) (int, error) {
	in, err := fs.view.regular(ino)
	if err != nil || off >= in.Size {
		return 0, err
	}
	dst = dst[:min(uint64(len(dst)), in.Size-off)]
	if off+uint64(len(dst)) == in.Size {
		fs.readToEnd.set(ino, true)
	}
	if in.Flags&meta.FlagInline != 0 {
		b, err := fs.view.inline(ino)
		if err == nil && uint64(len(b)) != in.Size {
			err = fmt.Errorf("%w: inode %d has %d bytes of inline data, want %d", store.ErrCorrupt, ino, len(b), in.Size)
		}
		if err != nil {
			return 0, err
		}
		return copy(dst, b[off:]), nil
	}
	for rest := dst; len(rest) > 0; {
		in0 := off % record.ChunkSize
		n := min(record.ChunkSize-in0, uint64(len(rest)))
		id := chunkID{ino, off / record.ChunkSize}
		ch, err := fs.view.chunk(id)
		if err != nil {
			return 0, err
		}
		p.chunk(fs, id, &ch, in0, rest[:n])
		off, rest = off+n, rest[n:]
	}
	return len(dst), p.err
}

// chunk plans a read into dst from offset off within one chunk.
func (p *plan) chunk(fs *FS, id chunkID, ch *meta.Chunk, off uint64, dst []byte) {
	if ch.Blob == 0 {
		clear(dst)
		return
	}
	for len(dst) > 0 && p.err == nil {
		block, skip := uint32(off/record.BlockSize), off%record.BlockSize
		n := min(record.BlockSize-skip, uint64(len(dst)))
		switch {
		case !ch.Blocks.Has(block):
			clear(dst[:n])
		case skip == 0 && n == record.BlockSize:
			run := fs.view.run(ch, block, uint32(len(dst)/record.BlockSize))
			n = uint64(run) * record.BlockSize
			p.blocks(fs, id, ch.Blob, block, run, 0, dst[:n])
		default:
			p.blocks(fs, id, ch.Blob, block, 1, int(skip), dst[:n])
		}
		off, dst = off+n, dst[n:]
	}
}

// run returns the number of consecutive blocks, starting at first, that can be read from the store
// at once. A block in the overlay forms a run of length 1.
func (v *view) run(ch *meta.Chunk, first, most uint32) uint32 {
	n := uint32(0)
	for n < most && ch.Blocks.Has(first+n) {
		if _, ok := v.over.block(blockID{ch.Blob, first + n}); ok {
			return max(n, 1)
		}
		n++
	}
	return n
}

// blocks plans the read of a run of blocks, from the overlay if the first block is there. dst
// starts skip bytes into the run.
func (p *plan) blocks(fs *FS, id chunkID, blob record.BlobID, first, count uint32, skip int, dst []byte) {
	if over, ok := fs.view.over.block(blockID{blob, first}); ok {
		p.pieces = append(p.pieces, piece{over: &over, held: fs.view.over.retain(over), dst: dst, skip: skip})
		return
	}
	if p.cache != nil && !p.cache.SealsInMemory(blob, first, count) {
		p.uncached = append(p.uncached, blockRun{blob, first, count})
		return
	}
	e, err := fs.cfg.State.Locate(blob, first, count)
	if _, absent := errors.AsType[*store.AbsentError](err); absent {
		if e, ok := fs.locateEvicted(blob, first, count); ok {
			p.pieces = append(p.pieces, piece{id: id, at: e, dst: dst, skip: skip, absent: err})
			return
		}
	}
	if err != nil {
		p.err = wrapAbsent(id, first, count, err)
		return
	}
	p.pieces = append(p.pieces, piece{id: id, at: e, dst: dst, skip: skip})
}

// fill reads and decrypts the planned pieces. It returns an error for the first piece that is
// unreadable.
func (p *plan) fill(fs *FS) *missingBlocksError {
	for i := range p.pieces {
		pc := &p.pieces[i]
		if err := pc.fill(fs, p.io); err != nil {
			return &missingBlocksError{id: pc.id, first: pc.at.First, count: uint32(len(pc.at.Seals)), at: &pc.at, cause: err}
		}
	}
	return nil
}

func (pc *piece) fill(fs *FS, io *telemetry.IO) error {
	whole := max(len(pc.at.Seals), 1) * record.BlockSize
	buf := pc.dst
	if len(buf) != whole {
		buf = make([]byte, whole)
	}
	var err error
	switch {
	case pc.over != nil:
		copy(buf, pc.over.data)
		pc.held.Release()
		err = fs.cfg.Keys.OpenBlock(pc.over.seal, buf)
	case pc.absent == nil:
		err = fs.readExtent(io, pc.at, buf)
	case !fs.cfg.Source.(Prefetcher).ReadPrefetched(pc.id.ino, pc.id.index, pc.at, buf):
		err = pc.absent
	}
	if err != nil {
		return err
	}
	if len(buf) != len(pc.dst) {
		copy(pc.dst, buf[pc.skip:])
	}
	return nil
}
