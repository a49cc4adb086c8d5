package replication

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/remora-storage/remora/sidecar/replication/journal"
)

// space decides whether what makes a volume larger is taken while the disk is nearly full.
//
// What was acknowledged must be applied, and applying needs space: for the blocks, for Pebble's files, for
// the next segments of the journal. So a reserve is kept, into which only deletes, truncates and the like may
// go: Room refuses the rest. Space comes back with the checkpoint, which the apply loop makes early while
// Room refuses and something is freed. Should others fill the disk all the same, the store waits for space,
// and goes on when there is some. What Room does not refuse makes the journal longer, too: when a part of the
// reserve is in use, Admit has it wait for the checkpoint that makes the journal shorter again.
//
// What a node must keep free to evict no pod (KeepFree) is refused by Room, too, and is no reserve: deletes
// and the like go on at full speed in it, and so does what applies them.
type space struct {
	mu         sync.Mutex
	budget     int64       // bytes that may be taken before the next look at the disk
	tight      bool        // a part of the reserve is in use
	nextSample journal.LSN // of the journal's end, for tight

	recent atomic.Pointer[spaceSample]
}

type spaceSample struct {
	spare int64
	at    time.Time
}

// lookEvery is how many bytes are taken between two looks at the disk, at most.
const sampleBytes = 1 << 20

// compaction bounds what Pebble may need beside the metadata that it has.
const compaction = 64 << 20

// takeRoom takes n bytes, or tells that the disk has them not.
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

// tight tells whether a quarter of the reserve is in use. It looks at the disk for each half segment of
// journal, and for each call while it is.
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

// KeepFree says how many bytes of the disk stay free beside the reserve, whoever fills it: a node that has
// less evicts its pods. 0: none.
func (d *Disk) KeepFree(bytes int64) {
	if d.nodeNeeds.Swap(bytes) == bytes {
		return
	}
	d.space.mu.Lock()
	defer d.space.mu.Unlock()
	d.space.budget = 0
}

// Room is how many bytes the disk may still take, and how many it leaves free; false where it cannot tell.
func (d *Disk) Room() (room, keptFree int64, known bool) {
	room, err := d.spare()
	return room, d.reserve() + d.nodeNeeds.Load(), err == nil
}

// spare is what the disk may still take, beside what must stay free for what was taken.
func (d *Disk) spare() (int64, error) {
	left, err := d.left()
	return max(left, 0), err
}

// recentSpare is spare for groups that rest: one look asks every store of the directory, so they share it.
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

// left is what the disk has beside all that must stay free; less than nothing where others have filled it. A
// directory with a project quota shows what the quota leaves, and a file in it what the whole file system
// has, which is what the node looks at.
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
	return left, nil
}

// reserve is what must stay free for everything that was taken.
func (d *Disk) reserve() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	need := d.cfg.ReserveBytes + 2*d.dir.SegmentBytes()
	for _, g := range d.groups {
		unapplied := g.log.Position().UnappliedBytes
		need += 2 * unapplied // blocks or metadata, and slack for what is not full
		if s := g.Store(); s != nil {
			need += min(s.MetadataBytes(), compaction)
			need += int64(len(s.Frozen())) * unapplied // what they keep of the blocks that are overwritten
		}
	}
	return need
}
