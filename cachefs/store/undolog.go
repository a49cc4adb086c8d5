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

// undo is an entry of an undo log (FORMAT.md).
type undo struct {
	kind  uint16
	block uint32 // of undoSlot: how many it has
	slot  uint32 // of undoEvicted: how many blocks
	blob  record.BlobID
}

// Kinds of entries; the numbers reach the disk.
const (
	undoBlock   = 1 // a block was overwritten or punched, and its content follows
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
	maxUndos     = 1023 // in a batch
	// maxUndoBytes bounds a log, because its index takes 4 bytes of memory for each block.
	maxUndoBytes = 32 << 30
)

// undoLog is a file of batches, each synced before the next. It has one writer.
type undoLog struct {
	fileBytes, slotBytes atomic.Int64

	end int64
	buf []byte

	using sync.RWMutex // held for reading over I/O
	file  disk.File    // nil: closed

	mu    sync.Mutex // below all others
	blobs map[record.BlobID]changedBlocks
	slots map[uint32]record.BlobID
}

// undone is which blocks of a blob have changed since the state was frozen.
type changedBlocks struct {
	blocks meta.Bitmap
	places []uint32 // page of the file << 8 | block
}

// evicted are those without content.
func (u changedBlocks) evicted() meta.Bitmap {
	for _, place := range u.places {
		u.blocks.Clear(place & 0xff)
	}
	return u.blocks
}

func newUndoLog() *undoLog {
	return &undoLog{blobs: map[record.BlobID]changedBlocks{}, slots: map[uint32]record.BlobID{}}
}

// undoBatch is the head of a batch.
type undoBatch struct {
	undos []undo
	sum   uint32 // of the content
}

// undoHeadBytes is the length of the head of so many entries: whole pages.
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

// put fills head, which has undoHeadBytes.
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

// decodeUndoBatch returns nil for what is none.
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

// open makes the file, or reads its heads. Only the last batch can be torn, and then nothing was overwritten
// on the strength of it.
func (l *undoLog) open(on disk.FS, path string) (err error) {
	file, err := on.OpenReadWrite(path, disk.Category)
	if err != nil {
		return err
	}
	l.file = file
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
			l.index(last)
		}
		last = next
	}
}

// adopt takes the last batch if it is whole. Its writer may have died before the sync.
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
	l.index(last)
	return l.file.SyncData()
}

// index takes in the batch at the end.
func (l *undoLog) index(b *undoBatch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fileBytes.Add(int64(b.size()))
	l.end += int64(undoHeadBytes(len(b.undos)))
	for _, u := range b.undos {
		if u.kind == undoSlot {
			if l.slots[u.slot] == 0 { // replay frees it again
				l.slotBytes.Add(int64(u.block) * record.BlockSize)
			}
			l.slots[u.slot] = u.blob
			continue
		}
		of := l.blobs[u.blob]
		if u.kind == undoEvicted {
			of.blocks = of.blocks.Or(meta.BitmapOf(u.block, u.slot))
		} else {
			of.blocks.Set(u.block)
			of.places = append(of.places, uint32(l.end/record.BlockSize)<<8|u.block)
			l.end += record.BlockSize
		}
		l.blobs[u.blob] = of
	}
}

// append writes up to maxUndos entries with their blocks, as the arena has them, and syncs.
func (l *undoLog) append(undos []undo, arena disk.File) error {
	l.using.RLock()
	defer l.using.RUnlock()
	if l.file == nil {
		return ErrDropped
	} else if l.end > maxUndoBytes {
		return fmt.Errorf("more than %d GiB of the snapshot's data was overwritten", maxUndoBytes>>30)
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
	l.index(b)
	return nil
}

// readUndone reads neighbours at once, and has the disk look for all of them side by side.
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
		_ = arena.Prefetch(r.at, r.bytes) // a hint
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

// blobIn is the freed blob that a slot is kept for, or 0.
func (l *undoLog) blobIn(slot uint32) record.BlobID {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.slots[slot]
}

// read reads the blocks of a blob for which dst has memory, and returns those, and all that have changed.
func (l *undoLog) read(id record.BlobID, dst *[record.ChunkBlocks][]byte) (read, changed meta.Bitmap) {
	l.using.RLock()
	defer l.using.RUnlock()
	of := l.of(id)
	for _, place := range of.places {
		if block := place & 0xff; dst[block] != nil && l.file != nil {
			if n, _ := l.file.ReadAt(dst[block], int64(place>>8)*record.BlockSize); n == record.BlockSize {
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
	return file.Close()
}
