package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/disk"
)

// undo is an entry in an undo log (see FORMAT.md).
type undo struct {
	kind  uint16
	block uint32 // block number; for undoSlot, the number of blocks in the slot
	slot  uint32 // slot number; for undoEvicted, the number of blocks
	blob  record.BlobID
}

// Kinds of undo entries. The values are stored on disk.
const (
	undoBlock   = 1 // a block was overwritten or punched; its old data follows
	undoEvicted = 2 // blocks were overwritten, punched or freed while they were evicted
	undoSlot    = 3 // a blob was freed
)

func (u undo) valid() bool {
	return u.kind == undoSlot || u.block < record.ChunkBlocks &&
		(u.kind == undoBlock || u.kind == undoEvicted && u.slot <= record.ChunkBlocks-u.block)
}

const (
	undoMagic    = "RMU1"
	undoHeadSize = 16
	undoSize     = 16
	maxUndos     = 1023 // maximum number of entries per batch
)

// undoLog is a file that preserves the overwritten blocks of a frozen state. It consists of
// batches, each of which is synced before the next is written. It supports a single writer. Only
// the disk limits its size.
type undoLog struct {
	fileBytes, slotBytes atomic.Int64

	end int64
	buf []byte

	using sync.RWMutex // held for reading during I/O, to exclude close
	file  disk.File    // nil once closed
	spill spillFile

	mu    sync.Mutex // last in the lock order
	blobs map[record.BlobID]changedBlocks
	slots map[uint32]record.BlobID
}

// evicted returns the changed blocks of a blob whose old data was not preserved because it had been
// evicted.
func (l *undoLog) evicted(id record.BlobID) meta.Bitmap {
	l.using.RLock()
	defer l.using.RUnlock()
	of := l.of(id)
	for _, r := range l.runs(of) {
		_, first, count := r.decode()
		of.blocks = of.blocks.Without(meta.BitmapOf(first, count))
	}
	return of.blocks
}

// runs returns the runs of a blob, or none once the log is closed. l.using must be held.
func (l *undoLog) runs(of changedBlocks) []undoRun {
	if l.file == nil {
		return nil
	}
	return l.spill.runs(of)
}

func newUndoLog() *undoLog {
	return &undoLog{blobs: map[record.BlobID]changedBlocks{}, slots: map[uint32]record.BlobID{}}
}

// undoBatch is the header of a batch in an undo log.
type undoBatch struct {
	undos []undo
	sum   uint32 // checksum of the batch's block data
}

// undoHeadBytes returns the size of a batch header with n entries, rounded up to whole pages.
func undoHeadBytes(n int) int {
	return (undoHeadSize + n*undoSize + record.BlockSize - 1) / record.BlockSize * record.BlockSize
}

func (b *undoBatch) size() int {
	size := undoHeadBytes(len(b.undos))
	for _, u := range b.undos {
		if u.kind == undoBlock {
			size += record.BlockSize
		}
	}
	return size
}

// put encodes the batch header into head, whose length must be undoHeadBytes.
func (b *undoBatch) put(head []byte) {
	le := binary.LittleEndian
	clear(head)
	to := le.AppendUint32(le.AppendUint32(head[:8], uint32(len(b.undos))), b.sum)
	for _, u := range b.undos {
		to = le.AppendUint16(le.AppendUint16(to, u.kind), uint16(u.block))
		to = le.AppendUint64(le.AppendUint32(to, u.slot), uint64(u.blob))
	}
	copy(head, undoMagic)
	le.PutUint32(head[4:], record.Checksum(to[8:]))
}

// decodeUndoBatch decodes a batch header. It returns nil if the header is invalid.
func decodeUndoBatch(head []byte) *undoBatch {
	le := binary.LittleEndian
	if len(head) < undoHeadSize || string(head[:4]) != undoMagic {
		return nil
	}
	end := undoHeadSize + int64(le.Uint32(head[8:]))*undoSize
	if end > int64(len(head)) || le.Uint32(head[4:]) != record.Checksum(head[8:end]) {
		return nil
	}
	b := &undoBatch{sum: le.Uint32(head[12:])}
	for e := range slices.Chunk(head[undoHeadSize:end], undoSize) {
		u := undo{le.Uint16(e), uint32(le.Uint16(e[2:])), le.Uint32(e[4:]), record.BlobID(le.Uint64(e[8:]))}
		if !u.valid() {
			return nil
		}
		b.undos = append(b.undos, u)
	}
	return b
}

// open creates the undo file, or indexes the batch headers of an existing one. Only the last batch
// can be torn. In that case its sync never completed, so none of its blocks was overwritten.
func (l *undoLog) open(on disk.FS, path string) (err error) {
	file, err := on.OpenReadWrite(path, disk.Category)
	if err != nil {
		return err
	}
	l.file, l.spill = file, spillFile{fs: on, path: path + ".index"}
	head := make([]byte, undoHeadBytes(maxUndos))
	var last *undoBatch
	for at := int64(0); ; at += int64(last.size()) {
		n, err := file.ReadAt(head, at)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		next := decodeUndoBatch(head[:n])
		if next == nil {
			return l.adopt(last)
		}
		if last != nil {
			if err := l.index(last); err != nil {
				return err
			}
		}
		last = next
	}
}

// adopt indexes the last batch if it is intact, and syncs it, because its writer may have crashed
// before doing so.
func (l *undoLog) adopt(last *undoBatch) error {
	if last == nil {
		return nil
	}
	b := make([]byte, last.size())
	n, err := l.file.ReadAt(b, l.end)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if n < len(b) || record.Checksum(b[undoHeadBytes(len(last.undos)):]) != last.sum {
		return nil
	}
	return errors.Join(l.index(last), l.file.SyncData())
}

// index adds the batch at offset l.end to the index and advances l.end.
func (l *undoLog) index(b *undoBatch) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fileBytes.Add(int64(b.size()))
	l.end += int64(undoHeadBytes(len(b.undos)))
	var previous record.BlobID // the blob of the last preserved block
	for _, u := range b.undos {
		if u.kind == undoSlot {
			if l.slots[u.slot] == 0 { // count each slot once, as replay may free it again
				l.slotBytes.Add(int64(u.block) * record.BlockSize)
			}
			l.slots[u.slot] = u.blob
			continue
		}
		of := l.blobs[u.blob]
		if u.kind == undoEvicted {
			of.blocks = of.blocks.Or(meta.BitmapOf(u.block, u.slot))
		} else {
			if err := of.add(u.block, l.end/record.BlockSize, u.blob == previous && len(of.runs) > 0, &l.spill); err != nil {
				return err
			}
			previous, l.end = u.blob, l.end+record.BlockSize
		}
		l.blobs[u.blob] = of
	}
	return nil
}

// append writes a batch of up to maxUndos entries, with the current arena data of their blocks, and
// syncs it.
func (l *undoLog) append(undos []undo, arena disk.File) error {
	l.using.RLock()
	defer l.using.RUnlock()
	if l.file == nil {
		return ErrDropped
	}
	b := &undoBatch{undos: undos}
	l.buf = slices.Grow(l.buf[:0], b.size())[:b.size()]
	head := undoHeadBytes(len(undos))
	if err := readOldBlocks(l.buf[head:], undos, arena); err != nil {
		return fmt.Errorf("read the arena: %w", err)
	}
	b.sum = record.Checksum(l.buf[head:])
	b.put(l.buf[:head])
	if _, err := l.file.WriteAt(l.buf, l.end); err != nil {
		return err
	}
	if err := l.file.SyncData(); err != nil {
		return err
	}
	return l.index(b)
}

// readOldBlocks reads the blocks of undo entries from the arena. It merges adjacent blocks, and
// prefetches all ranges so that the disk can read them in parallel.
func readOldBlocks(dst []byte, undos []undo, arena disk.File) error {
	type run struct{ at, bytes int64 }
	var runs []run
	for _, u := range undos {
		if u.kind != undoBlock {
			continue
		}
		if n, at := len(runs), offset(u.slot, u.block); n == 0 || runs[n-1].at+runs[n-1].bytes != at {
			runs = append(runs, run{at: at})
		}
		runs[len(runs)-1].bytes += record.BlockSize
	}
	for _, r := range runs {
		_ = arena.Prefetch(r.at, r.bytes) // only a hint, so errors do not matter
	}
	for _, r := range runs {
		if n, err := arena.ReadAt(dst[:r.bytes], r.at); int64(n) < r.bytes {
			return err
		}
		dst = dst[r.bytes:]
	}
	return nil
}

func (l *undoLog) of(id record.BlobID) changedBlocks {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.blobs[id]
}

// blobIn returns the freed blob for which a slot is kept, or 0 if there is none.
func (l *undoLog) blobIn(slot uint32) record.BlobID {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.slots[slot]
}

// read reads the preserved blocks of a blob for which dst has a buffer. It returns the blocks that
// it read, and all blocks that have changed since the freeze.
func (l *undoLog) read(id record.BlobID, dst *[record.ChunkBlocks][]byte) (read, changed meta.Bitmap) {
	l.using.RLock()
	defer l.using.RUnlock()
	of := l.of(id)
	for _, r := range l.runs(of) {
		page, first, count := r.decode()
		for block := first; block < first+count; block, page = block+1, page+1 {
			if dst[block] == nil {
				continue
			}
			if n, _ := l.file.ReadAt(dst[block], page*record.BlockSize); n == record.BlockSize {
				read.Set(block)
			}
		}
	}
	return read, of.blocks
}

func (l *undoLog) close() error {
	l.using.Lock()
	defer l.using.Unlock()
	file := l.file
	if l.file, l.buf = nil, nil; file == nil {
		return nil
	}
	return errors.Join(file.Close(), l.spill.close())
}
