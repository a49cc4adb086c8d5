package replicas

import (
	"maps"
	"slices"

	"github.com/remora-storage/remora/internal/cluster/node/ledger"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// nextDisk returns the directory of the new replica if a volume is changing disks on this node, and the
// directory has been chosen. Otherwise it returns "".
func (s *Service) nextDisk(r ledger.Record) string {
	switch old, next := volume.DiskChange(new(r.Object.Volume()), s.cfg.Node); {
	case next != nil:
		return next.Disk
	case old == nil || r.Disk == "" || slices.Contains(slices.Collect(maps.Values(s.replicasHere(r.Object))), r.Disk):
		return ""
	case s.cfg.DataDisks.Check(r.Disk, s.diskRequest(r.Object), nil) != nil:
		return "" // chosen for an earlier replica
	}
	return r.Disk
}

// ensureNextDisk returns the second directory that a keeper needs for a volume, and chooses one if
// necessary. Its name is empty if there is none.
func (s *Service) ensureNextDisk(r *ledger.Record, all []ledger.Record, ofPods map[Dir]bool, missing map[string]bool) Dir {
	old, next := volume.DiskChange(new(r.Object.Volume()), s.cfg.Node)
	if old == nil || next != nil && missing[health.ReplicaKey(r.Object.ID(), next.Replica)] {
		return Dir{}
	}
	dir, err := Dir{r.Object.Namespace, s.nextDisk(*r)}, error(nil)
	if dir.Name == "" {
		dir, err = s.chooseDisk(r, all, ofPods)
	}
	if err != nil {
		s.volumeEvent(r.Object, true, "ReplicaFailed", "node %s cannot create a disk directory for a replica: %v", s.cfg.Node, err)
	}
	if err != nil || ofPods[dir] {
		return Dir{}
	}
	return dir
}

// nextDiskOfKeeper is like nextDisk, but returns "" unless the keeper has access to the directory.
func (s *Service) nextDiskOfKeeper(r ledger.Record) string {
	name := s.nextDisk(r)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !isPrepared(s.prepared, Dir{r.Object.Namespace, name}) {
		return ""
	}
	return name
}

// abandoned reports whether the directory that was chosen for a new replica is no longer needed.
func (s *Service) abandoned(r ledger.Record) bool {
	return r.Retired || !r.Gone && !s.onFailedDisk(r.Disk) && r.Disk != s.diskOf(r) && r.Disk != s.nextDisk(r)
}
