package replication

import (
	"errors"
	"strings"
	"syscall"
	"time"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faultfs"
)

// This file simulates faults of running disks (-sim-disks): bit rot in content, which scrubs must
// find and repair, and disks that are temporarily full.

// disks schedules the disk faults.
func (s *sim) disks() {
	if mix(s.seed, 6)%2 == 0 {
		s.after(time.Second, s.rotSoon)
	}
	if s.plan.disks > 1 && mix(s.seed, 7)%2 == 0 {
		s.after(time.Second, s.fullSoon)
	}
	s.after(time.Second, s.scrubSoon)
}

// rotSoon periodically flips a bit of content, but only while all replicas are complete, so that
// the block can be repaired.
func (s *sim) rotSoon() {
	if s.healing {
		return
	}
	s.after(s.between(500*time.Millisecond, 2*time.Second), s.rotSoon)
	s.mu.Lock()
	// Peers must exist to repair the block.
	may := !s.plan.changes && !s.plan.witness || s.settled() && s.object.copies > 1
	// The peers must also stay: a witness with a low limit causes unavailable members to be
	// evicted.
	may = may && s.plan.keepBytes == 0
	s.mu.Unlock()
	if !may {
		return
	}
	var all []*simNode
	for _, n := range s.nodes {
		if n.gone || n.witness {
			continue
		}
		l := n.life
		if l == nil || l.alone || !l.opened.Load() || l.closing.Load() || l.applying.Load() || n.rotten || l.group.replica.ReplacingState() || !l.group.Store().Filler.Complete() {
			return
		}
		// With only two full replicas, a lagging one would leave a single valid copy of the data.
		if s.plan.witness && l.group.Status().Applied < s.committed() {
			return
		}
		all = append(all, n)
	}
	n := all[s.rng.IntN(len(all))]
	if at, ok := s.durableBlock(n.life); ok {
		path := diskdir.ArenaPath(n.life.disk.dir.Path(), diskdir.ID(n.id))
		if n.fs.Flip(path, at+int64(s.rng.IntN(record.BlockSize)), uint(s.rng.IntN(8))) == nil {
			n.rotten = true
			s.fault("bit rot", "node %d, arena at %d", n.id, at)
		}
	}
}

// committed returns the last index that the group has committed.
func (s *sim) committed() record.Index {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.oracle.next - 1
}

// durableBlock picks a random block of content that a checkpoint covers. Bit rot in newer content
// is indistinguishable from a torn write (see docs/use/semantics.md).
func (s *sim) durableBlock(l *simLife) (at int64, ok bool) {
	saved := l.group.replica.Dir.Checkpoint().Acceptance
	var places []int64
	err := l.group.Store().Scan([]byte{meta.LocalPrefix}, []byte{0xff}, func(key, value []byte) error {
		local, err := store.DecodeLocal(key, value)
		if err != nil || local.Residency == nil {
			return err
		}
		if r := local.Residency; r.Last.Epoch < saved.Epoch || r.Last.Epoch == saved.Epoch && r.Last.Seq <= saved.Last {
			for i := range uint32(simBlocks) {
				if r.Here.Has(i) {
					places = append(places, store.BlockOffset(r.Slot, i))
				}
			}
		}
		return nil
	})
	if err != nil || len(places) == 0 {
		return 0, false
	}
	return places[s.rng.IntN(len(places))], true
}

// scrubSoon periodically scrubs the nodes with bit rot, until all corruption is repaired.
func (s *sim) scrubSoon() {
	s.after(200*time.Millisecond, s.scrubSoon)
	for _, n := range s.nodes {
		l := n.life
		if !n.rotten || l == nil || !l.opened.Load() || l.closing.Load() || l.scrubbing.Load() || l.group.replica.ReplacingState() {
			continue
		}
		l.scrubbing.Store(true)
		l.run(func() {
			done, err := l.group.Scrub(l.group.ctx, 0)
			// A block that changed during its repair must be checked again, so a node counts as
			// repaired only when a scrub finds nothing.
			if err == nil {
				s.worked("blocks healed", int(done.Healed))
				l.healed.Store(done.Bad == 0)
			}
			l.scrubbing.Store(false)
		})
	}
}

// fullSoon periodically makes a random disk full for a while.
func (s *sim) fullSoon() {
	if s.healing {
		return
	}
	s.after(s.between(time.Second, 3*time.Second), s.fullSoon)
	n := s.nodes[s.rng.IntN(len(s.nodes))]
	if n.gone || n.life == nil || !n.life.opened.Load() {
		return
	}
	if mix(s.seed, n.id)%2 == 0 {
		n.fs.CopyOnWrite()
	}
	n.fs.Limit(n.fs.Used() + int64(1+s.rng.IntN(256<<10)))
	s.fault("full disk", "node %d", n.id)
	s.after(s.between(100*time.Millisecond, time.Second), func() { s.space(n) })
}

// space removes the space limit from a node's disk.
func (s *sim) space(n *simNode) {
	n.fs.Limit(0)
	if l := n.life; l != nil && l.opened.Load() {
		l.disk.RequestCommit(true)
	}
}

// exitsOnFullDisk reports whether op may fail to extend the manifest of a metadata store that is
// being opened. The store then panics on purpose, which ends the process. A test cannot recover
// from a panic in one of Pebble's goroutines, so the process crashes just before the call instead.
func (l *simProcess) exitsOnFullDisk(op *faultfs.Op) bool {
	if !op.Grows || !strings.HasPrefix(op.Base(), "MANIFEST-") && !strings.HasPrefix(op.Base(), "marker.") {
		return false
	}
	if usage, err := l.fs.GetDiskUsage(""); err != nil || usage.AvailBytes > uint64(op.Len)+record.BlockSize {
		return false
	}
	l.s.mu.Lock()
	life := l.n.life
	l.s.mu.Unlock()
	if life == nil || life.opened.Load() && !life.group.replica.ReplacingState() {
		return false
	}
	l.s.worked("exits while opening on a full disk", 1)
	return true
}

// liftLimit lets the remaining goroutines of a dead process finish. The node's next process gets a
// copy of the disk, which keeps the limit.
func (l *simProcess) liftLimit() { l.fs.Limit(0) }

// isFull reports whether err means that the disk is full.
func isFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// convert runs one step of the conversion to disk format 2. The permitted format changes about once per
// second, and differs between nodes.
func (l *simLife) convert() {
	s := l.s
	turn := mix(s.seed, l.n.id, uint64(time.Now().Unix()))
	format := diskdir.FormatSealFile
	if turn%5 == 0 {
		format = diskdir.FormatSealsInMetadata
	}
	l.disk.SetFormat(format)
	if mix(turn, uint64(l.group.replica.Applied()))%3 > 0 {
		return
	}
	moved, err := l.group.Convert()
	if err != nil {
		s.note("node %d cannot move seals: %v", l.n.id, err)
	}
	s.worked("blobs with seals moved", moved.Blobs)
}
