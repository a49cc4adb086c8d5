package store

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/aio"
	"github.com/remora-storage/remora/internal/diskload"
	"github.com/remora-storage/remora/internal/sharedbuf"
)

// arena is a sparse file that is divided into slots of record.ChunkSize bytes, one per blob.
type arena struct {
	file     disk.File
	direct   disk.File          // the same file, but writes fail instead of waiting when the disk is full
	uncached *disk.DirectWriter // the same file, for writes that bypass the page cache
	async    *aio.Writer        // like uncached, for writes that the caller does not wait for
	medium   *disk.Medium       // the same file, for reads that bypass the page cache
	extender *disk.Extender
	smooth   func() bool // Config.Smooth
	seals    *filing     // its slots are released together with those of the arena
	placed   placedRanges
	freed    freedSpace // guarded by Store.applyMu

	// These fields are set by pace, and may be nil.
	load      *diskload.Disk
	flusher   *diskload.Flusher
	writeback *diskload.Writeback

	// These fields are set by noteFreed and can be read without a lock.
	reclaimable atomic.Bool  // Reclaim would free space after a checkpoint
	surplus     atomic.Bool  // GiveBack has work to do
	pending     atomic.Int64 // freed bytes that wait for a checkpoint
	unreleased  atomic.Int64 // pending, warm and due bytes

	inherited uint32        // the number of slots at Open
	replayed  chan struct{} // closed by endReplay

	// cleaning is held while a slot is punched before its first use, to exclude writers. It is
	// taken before mu.
	cleaning sync.Mutex

	mu      sync.Mutex // never held during disk I/O
	next    uint32     // first slot that has never been allocated
	free    []uint32   // free slots without disk blocks
	warm    warmSlots  // free slots that still have disk blocks; used for whole-chunk writes
	old     []uint32   // free slots that may hold a previous process's data; used last
	fresh   bool       // set until replay ends; freed slots are not reused while it is set
	unclean slotSet    // slots from old that have not been punched yet
	adopted slotSet    // slots that the journal referred to at Open
}

// openArena opens an arena whose slots below next may be in use. See inherit for the free ones.
func openArena(fs disk.FS, path string, next uint32, seals *filing) (*arena, error) {
	f, err := fs.OpenReadWrite(path, disk.Category)
	if err != nil {
		return nil, fmt.Errorf("open arena: %w", err)
	}
	a := &arena{file: f, direct: f, seals: seals, fresh: true, freed: newFreedSpace(), next: next, inherited: next,
		replayed: make(chan struct{})}
	if p, ok := f.(*retryFile); ok {
		a.direct = p.File
	}
	a.uncached, a.async, a.medium = disk.OpenDirectWriter(f), aio.Open(f), disk.OpenMedium(f)
	a.extender = disk.NewExtender(a.direct, offset(next, 0))
	return a, nil
}

// allocate returns an unused slot. If the slot will be written in full, allocate prefers one that
// still has disk blocks, which is faster than punching them and allocating new ones.
func (a *arena) allocate(whole bool) uint32 {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.warm.slots) > 0 && whole && !a.fresh {
		return a.warm.reuse()
	}
	if n := len(a.free); n > 0 && !a.fresh {
		s := a.free[n-1]
		a.free = a.free[:n-1]
		return s
	}
	if n := len(a.old); n > 0 && !a.fresh {
		s := a.old[n-1]
		a.old = a.old[:n-1]
		return s
	}
	a.next++
	return a.next - 1
}

// adopt marks slots that the journal refers to as in use.
func (a *arena) adopt(slots map[uint32]bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.old = slices.DeleteFunc(a.old, func(s uint32) bool { return slots[s] })
	for s := range slots {
		a.next = max(a.next, s+1)
		a.unclean.remove(s)
		a.adopted.add(s)
	}
}

// cover keeps new blobs from extending the arena into a slot that a blob already has.
func (a *arena) cover(slot uint32) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.next = max(a.next, slot+1)
}

// addOld adds free slots that may still hold data.
func (a *arena) addOld(slots []uint32) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.old = append(a.old, slots...); len(slots) > 0 && !a.fresh {
		a.reclaimable.Store(true)
		a.surplus.Store(true)
	}
	for _, slot := range slots {
		a.unclean.add(slot)
	}
}

// release returns to the free list adjacent slots that were never written or have been punched.
// They are then allocated in ascending order.
func (a *arena) release(r slotRun) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for n := r.count; n > 0; n-- {
		a.free = append(a.free, r.first+n-1)
	}
}

// endReplay allows freed slots to be reused.
func (a *arena) endReplay() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.fresh {
		close(a.replayed)
	}
	a.fresh = false
}

// replaying reports whether endReplay has not been called yet.
func (a *arena) replaying() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.fresh
}

// clean punches a slot that may hold a previous process's data (see write). Place and Apply may
// call it concurrently for the same slot.
func (a *arena) clean(f disk.File, slot uint32) error {
	a.cleaning.Lock()
	defer a.cleaning.Unlock()
	a.mu.Lock()
	unclean := a.unclean.remove(slot)
	a.mu.Unlock()
	if !unclean {
		return nil
	}
	return a.punchSlots(f, slotRun{first: slot, count: 1})
}

// punchSlots releases the disk space of whole slots, through f, and that of their seals.
func (a *arena) punchSlots(f disk.File, r slotRun) error {
	if err := disk.PunchHole(f, offset(r.first, 0), int64(r.count)*record.ChunkSize); err != nil {
		return err
	}
	return a.seals.release(r)
}

// prepare makes a slot ready for place or startPlacing. The slot may have a write in flight whose record
// the journal has rejected.
func (a *arena) prepare(slot uint32) error {
	a.extender.Cover(offset(slot+1, 0))
	if err := a.async.WaitFor(offset(slot, 0), record.ChunkSize); err != nil {
		return asyncError(err)
	}
	return a.clean(a.direct, slot)
}

// asyncError describes the failure of a write that had already returned. It does not wrap ENOSPC,
// which callers would take for a reason to retry.
func asyncError(err error) error {
	if isNoSpace(err) {
		return errors.New("write arena: " + err.Error())
	}
	return fmt.Errorf("write arena: %w", err)
}

// startPlacing is like place for a whole slot, but does not wait for the disk. It retains buffer, which
// holds data, until the write is complete. If it returns false, the caller must use place.
func (a *arena) startPlacing(slot uint32, data []byte, buffer *sharedbuf.Buffer) (started bool, _ error) {
	if err := a.prepare(slot); err != nil || a.smooth != nil && a.smooth() {
		return false, err
	}
	buffer.Retain()
	if started = a.async.Start(data, offset(slot, 0), buffer.Release); !started {
		buffer.Release()
	}
	return started, nil
}

// place writes to blocks that hold no needed data. It does not wait for free space.
func (a *arena) place(slot, block uint32, data []byte, cached bool) error {
	if err := a.prepare(slot); err != nil {
		return err
	}
	done := 0
	// Direct I/O needs exclusive access (see disk.DirectWriter). Nothing else reads or writes this
	// slot until the record is applied.
	if len(data) == record.ChunkSize && !cached {
		write := a.uncached.WriteAt
		if a.smooth != nil && a.smooth() {
			write = a.uncached.WriteSmoothly
		}
		var err error
		if done, err = write(data, offset(slot, block)); err != nil {
			return fmt.Errorf("write arena slot %d: %w", slot, err)
		}
	}
	for ; done < len(data); done += placeBytes {
		if _, err := a.direct.WriteAt(data[done:min(len(data), done+placeBytes)], offset(slot, block)+int64(done)); err != nil {
			return fmt.Errorf("write arena slot %d block %d: %w", slot, block, err)
		}
	}
	return nil
}

// placeBytes is the size of each write call in place. The kernel caches each write as one folio,
// and ext4 (Linux 6.18) walks all blocks of a folio for every later 4 KiB write to it. That takes
// 13 us with 1 MiB folios and 2 us with this size.
const placeBytes = 32 << 10

// punch releases the disk space of a range of blocks in a slot.
func (a *arena) punch(slot, first, count uint32) error {
	return disk.PunchHole(a.file, offset(slot, first), int64(count)*record.BlockSize)
}

func offset(slot uint32, block uint32) int64 {
	return int64(slot)*record.ChunkSize + int64(block)*record.BlockSize
}

// write writes whole blocks. During replay, it may punch them first, because the previous process may
// have crashed on a disk error. A crash between the punch and the write loses nothing, because the
// journal has the replayed data.
func (a *arena) write(slot, block uint32, data []byte) error {
	a.extender.Cover(offset(slot+1, 0))
	if a.replaying() {
		if err := disk.PrepareRewrite(a.file, offset(slot, block), int64(len(data))); err != nil {
			return err
		}
	} else if err := a.clean(a.file, slot); err != nil {
		return err
	}
	a.placed.applied.Store(true)
	if _, err := a.file.WriteAt(data, offset(slot, block)); err != nil {
		return fmt.Errorf("write arena slot %d block %d: %w", slot, block, err)
	}
	if a.load.HasLatency() {
		a.writeback.Add(diskload.Range{Off: offset(slot, block), Len: int64(len(data))})
	}
	return nil
}

func (a *arena) read(slot, block uint32, dst []byte) error {
	n, err := a.file.ReadAt(dst, offset(slot, block))
	if n == len(dst) {
		return nil
	}
	return fmt.Errorf("read arena slot %d block %d: %w", slot, block, err)
}

// fromDisk reads the blocks first to last of a slot, bypassing the page cache. The returned function
// yields each of those blocks, or nil if the block is unreadable.
func (a *arena) fromDisk(slot, first, last uint32) func(block uint32) []byte {
	all := make([]byte, (last-first+1)*record.BlockSize)
	n, err := a.medium.ReadAt(all, offset(slot, first))
	whole := err == nil || errors.Is(err, io.EOF)
	return func(block uint32) []byte {
		at := int(block-first) * record.BlockSize
		b := all[at : at+record.BlockSize]
		if at+record.BlockSize <= n {
			return b
		}
		if whole {
			return nil // past the end of the file
		}
		if _, err := a.medium.ReadAt(b, offset(slot, block)); err != nil {
			return nil
		}
		return b
	}
}

func (a *arena) sync() error {
	if err := a.file.SyncData(); err != nil {
		return fmt.Errorf("sync arena: %w", err)
	}
	return nil
}

// syncPlaced makes the slots durable that Filler.Place has written.
func (a *arena) syncPlaced() error {
	runs, whole := a.placed.take()
	if err := a.async.Wait(); err != nil {
		return asyncError(err)
	}
	if whole {
		return a.sync()
	}
	var syncs errgroup.Group
	if a.load == nil { // simulations need a fixed order
		syncs.SetLimit(1)
	}
	for _, r := range runs {
		syncs.Go(func() error { return disk.SyncRange(a.direct, offset(r.first, 0), int64(r.count)*record.ChunkSize) })
	}
	if err := syncs.Wait(); err != nil {
		return fmt.Errorf("sync arena: %w", err)
	}
	return nil
}

func (a *arena) close() error {
	if a.writeback.Discard(); a.flusher != nil {
		a.flusher.Close()
	}
	return errors.Join(a.async.Close(), a.uncached.Close(), a.medium.Close(), a.file.Close())
}
