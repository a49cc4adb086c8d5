package replicas

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/internal/cluster/node/ledger"
	"github.com/remora-storage/remora/volume"
)

const sweepEvery = 20 * time.Second

// sweep handles Volume objects that have disappeared, and deletes the replicas whose deletion the
// controller has approved.
func (s *Service) sweep(ctx context.Context) error {
	purged, err := s.resolveGone(ctx, nil)
	return errors.Join(err, s.deleteUnlisted(), s.deleteCondemned(ctx, purged))
}

// deleteUnlisted deletes the directories that were created for replicas that never joined their
// volumes, and no longer will.
func (s *Service) deleteUnlisted() error {
	var errs []error
	for _, r := range s.ledger.All() {
		if !r.Unlisted || !s.abandoned(r) {
			continue
		}
		if dir := (Dir{r.Object.Namespace, r.Disk}); !s.sharedWith(r, dir) {
			if err := s.cfg.Disks.Remove(dir); err != nil {
				errs = append(errs, err)
				continue
			}
		}
		errs = append(errs, s.ledger.UpdateRecord(r.Object, func(now *ledger.Record) error {
			switch {
			case *now != r:
			case now.Gone || !now.Retired:
				now.Disk, now.Unlisted = "", false
			default:
				*now = ledger.Record{}
			}
			return nil
		}))
	}
	return errors.Join(errs...)
}

// sharedWith reports whether a pod, or a volume other than that of r, refers to a directory.
func (s *Service) sharedWith(r ledger.Record, dir Dir) bool {
	for _, p := range s.cfg.Pods.Admitted() {
		for _, given := range p.Volumes {
			if dir == (Dir{p.Namespace, given.Disk}) {
				return true
			}
		}
	}
	return slices.ContainsFunc(s.ledger.All(), func(other ledger.Record) bool {
		return other.Object.Namespace == dir.Namespace && other.Object.ID() != r.Object.ID() &&
			slices.Contains(s.namedBy(other), dir.Name)
	})
}

// deleteCondemned deletes each directory that holds only replicas approved for deletion. Replicas
// are not deleted individually, because those in one directory share its journal.
func (s *Service) deleteCondemned(ctx context.Context, purged []*v1alpha1.VolumeObject) error {
	condemned, needed := map[Dir][]string{}, map[Dir]bool{}
	records := s.ledger.All()
	for _, r := range records {
		o := r.Object
		for id, name := range s.replicasHere(o) {
			due := slices.ContainsFunc(o.Status.Garbage, func(g v1alpha1.Garbage) bool { return g.Replica == id && g.Due })
			if dir := (Dir{o.Namespace, name}); due && !r.Gone || slices.Contains(purged, o) {
				condemned[dir] = append(condemned[dir], id)
			}
		}
		if s.wanted(r) {
			needed[Dir{o.Namespace, s.diskOf(r)}], needed[Dir{o.Namespace, s.nextDisk(r)}] = true, true
		}
	}
	for _, p := range s.cfg.Pods.Admitted() {
		for _, given := range p.Volumes {
			needed[Dir{p.Namespace, given.Disk}] = true
		}
	}
	var errs []error
	deleted := map[Dir]bool{}
	for dir, ids := range condemned {
		have, err := s.cfg.Disks.Replicas(dir)
		mustStay := func(id string) bool { return !slices.Contains(ids, id) && !s.neverJoined(dir, id, records) }
		if needed[dir] || slices.ContainsFunc(have, mustStay) {
			continue
		}
		if err == nil {
			err = s.cfg.Disks.Remove(dir)
		}
		deleted[dir] = err == nil
		errs = append(errs, err)
	}
	for _, r := range records {
		errs = append(errs, s.forget(ctx, r, deleted, slices.Contains(purged, r.Object)))
	}
	return errors.Join(errs...)
}

// neverJoined reports whether a replica has no store, and no volume lists it. A process leaves such a
// replica behind if it dies after creating the replica, and before adding it to the Volume.
func (s *Service) neverJoined(dir Dir, id string, records []ledger.Record) bool {
	if slices.ContainsFunc(records, func(r ledger.Record) bool { return s.replicasHere(r.Object)[id] != "" }) {
		return false
	}
	files, err := s.cfg.Disks.Files(dir, id)
	return err == nil && !slices.ContainsFunc(files, diskdir.MayHoldContent)
}

// forget removes deleted replicas from a volume's object, or drops the record of a purged volume.
func (s *Service) forget(ctx context.Context, r ledger.Record, deleted map[Dir]bool, purged bool) error {
	here := slices.Collect(maps.Values(s.replicasHere(r.Object)))
	left := slices.DeleteFunc(slices.Clone(here), func(name string) bool { return deleted[Dir{r.Object.Namespace, name}] })
	switch {
	case purged && len(left) == 0:
		return s.ledger.UpdateRecord(r.Object, func(r *ledger.Record) error { *r = ledger.Record{}; return nil })
	case r.Gone || len(left) == len(here):
		return nil
	}
	s.volumeEvent(r.Object, false, "ReplicaDeleted", "node %s deleted a replica that the volume no longer uses", s.cfg.Node)
	return s.ledger.Modify(ctx, r.Object.Namespace, r.Object.Name, func(o *v1alpha1.VolumeObject) error {
		o.Status.Garbage = slices.DeleteFunc(o.Status.Garbage, func(g v1alpha1.Garbage) bool {
			return g.Node == s.cfg.Node && deleted[Dir{o.Namespace, g.Disk}]
		})
		volume.Store(o, o.Volume(), time.Now())
		return nil
	})
}
