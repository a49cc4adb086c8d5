package replication

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/remora-storage/remora/internal/replication/journal"
)

// space decides whether operations that grow a volume are admitted on a nearly full disk.
//
// Acknowledged records must be applied, and applying needs space for blocks, for Pebble's files and
// for the next journal segments. The disk therefore keeps a reserve that only deletes, truncates
// and similar operations may use; Group.Room rejects all others. Freed space is reclaimed at a
// checkpoint, which the apply loop takes early while Room is rejecting operations. If other
// processes fill the disk anyway, the store blocks until there is space again. The operations that
// are still admitted also grow the journal, so while part of the reserve is in use, Admit makes
// them wait for a checkpoint that shortens the journal.
//
// Room also protects the space that the node needs free to avoid evicting pods (KeepFree). That
// space is not part of the reserve: deletes and similar operations use it, and are applied, at full
// speed.
type space struct {
	mu         sync.Mutex
	budget     int64       // bytes that may be reserved before the disk is sampled again
	tight      bool        // part of the reserve is in use
	nextSample journal.LSN // journal position at which tight is next recomputed

	recent atomic.Pointer[spaceSample]
}

type spaceSample struct {
	spare int64
	at    time.Time
}

// sampleBytes is the maximum number of bytes reserved between two samples of the disk's free space.
const sampleBytes = 1 << 20

// compaction is the upper bound on the temporary space that is reserved for Pebble's compactions.
const compaction = 64 << 20

// takeSpace reserves n bytes, and reports whether the disk has that much usable free space.
func (d *Disk) takeSpace(n int64) (bool, error) {
	d.space.mu.Lock()
	defer d.space.mu.Unlock()
	if n <= d.space.budget {
		d.space.budget -= n
		return true, nil
	}
	free, err := d.left()
	if errors.Is(err, vfs.ErrUnsupported) {
		d.space.budget = sampleBytes
		return true, nil
	}
	if err != nil {
		return false, err
	}
	if n > free {
		d.space.budget = 0
		return false, nil
	}
	d.space.budget = min((free-n)/4, sampleBytes)
	return true, nil
}

// tight reports whether at least a quarter of the reserve is in use. It samples the disk once per
// half segment of journal growth, and on every call while the last result was true.
func (d *Disk) tight() bool {
	end := d.journal.End()
	d.space.mu.Lock()
	defer d.space.mu.Unlock()
	if !d.space.tight && end < d.space.nextSample {
		return false
	}
	d.space.nextSample = end + journal.LSN(d.dir.SegmentBytes()/2)
	usage, err := d.fs.GetDiskUsage(d.dir.Path())
	d.space.tight = err == nil && int64(min(usage.AvailBytes, 1<<62)) < d.reserve()*3/4
	return d.space.tight
}

// KeepFree sets how many bytes must stay free on the disk in addition to the reserve, regardless of
// which process fills the disk. A node with less free space evicts its pods. 0 keeps nothing extra.
func (d *Disk) KeepFree(bytes int64) {
	if d.nodeNeeds.Swap(bytes) != bytes {
		d.resetBudget()
	}
}

// SetOverShare sets whether the tenant has used up its share of the disk. While it has, the disk
// counts as exactly full, however large the excess. Each replica that missed deletes can thus catch
// up and shrink, even if only several replicas together bring the tenant back below its share.
func (d *Disk) SetOverShare(over bool) {
	if d.overShare.Swap(over) != over {
		d.resetBudget()
	}
}

// resetBudget makes the next reservation sample the disk.
func (d *Disk) resetBudget() {
	d.space.mu.Lock()
	defer d.space.mu.Unlock()
	d.space.budget = 0
}

// Room returns the disk's usable free space and the space that it keeps free. known is false if the
// disk cannot report its free space.
func (d *Disk) Room() (room, keptFree int64, known bool) {
	room, err := d.spare()
	return room, d.reserve() + d.nodeNeeds.Load(), err == nil
}

// spare returns the disk's usable free space: the result of left, but never negative.
func (d *Disk) spare() (int64, error) {
	left, err := d.left()
	return max(left, 0), err
}

// recentSpare is a cached version of spare for quiesced groups. They share one sample, because each
// sample queries every store in the directory.
func (d *Disk) recentSpare() (int64, error) {
	if last := d.space.recent.Load(); last != nil && time.Since(last.at) < 10*time.Second {
		return last.spare, nil
	}
	spare, err := d.spare()
	if err == nil {
		d.space.recent.Store(&spaceSample{spare, time.Now()})
	}
	return spare, err
}

// left returns the disk's free space minus all space that must stay free. The result is negative if
// other processes have filled the disk. With a project quota, statfs on the directory reports the
// remaining quota, whereas statfs on a file in it reports the whole file system, which is what the
// kubelet monitors.
func (d *Disk) left() (int64, error) {
	reserve := d.reserve()
	usage, err := d.fs.GetDiskUsage(d.dir.Path())
	if err != nil {
		return 0, err
	}
	left := int64(min(usage.AvailBytes, 1<<62)) - reserve
	if needs := d.nodeNeeds.Load(); needs > 0 {
		if usage, err = d.fs.GetDiskUsage(d.fs.PathJoin(d.dir.Path(), "superblock")); err != nil {
			return 0, err
		}
		left = min(left, int64(min(usage.AvailBytes, 1<<62))-reserve-needs)
	}
	if d.overShare.Load() {
		left = min(left, 0)
	}
	return left, nil
}

// reserve returns the space that must stay free so that all admitted records can be applied.
func (d *Disk) reserve() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	need := d.cfg.ReserveBytes + 2*d.dir.SegmentBytes()
	for _, g := range d.groups {
		unapplied := g.log.Position().UnappliedBytes
		need += 2 * unapplied // blocks or metadata, plus slack for partly used space
		if s := g.Store(); s != nil {
			need += min(s.MetadataBytes(), compaction)
			// Each frozen state may keep the old version of every overwritten block.
			need += int64(len(s.Freezer.Frozen())) * unapplied
		}
	}
	return need
}
