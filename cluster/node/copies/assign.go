package copies

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/node/ledger"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// PodGrace is how long a directory waits for the next pod before the keeper takes it.
const PodGrace = 10 * time.Second

// Reserve keeps a directory for a pod that is about to claim its volumes.
func (s *Service) Reserve(d Dir) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reserved[d] = time.Now()
}

// Disk is the directory here that has a volume's replica, or shall; "" if none was chosen.
func (s *Service) Disk(o *v1alpha1.VolumeObject) string {
	r, known := s.ledger.Find(o.Namespace, o.Name)
	if !known || r.Object.ID() != o.ID() {
		r = ledger.Record{}
	}
	r.Object = o
	return s.diskOf(r)
}

func (s *Service) diskOf(r ledger.Record) string {
	st := &r.Object.Status
	for _, m := range slices.Backward(st.Members) {
		if m.Node == s.cfg.Node && !m.Lost {
			return m.Disk
		}
	}
	// A new replica does not go where an old one lies: that directory is damaged, or to be deleted.
	used := slices.Collect(maps.Values(s.replicasHere(r.Object)))
	if st.AssignedNode == s.cfg.Node && !slices.Contains(used, st.AssignedDisk) {
		return st.AssignedDisk
	}
	if slices.Contains(used, r.Disk) {
		return ""
	}
	return r.Disk
}

// replicasHere are the directories of a volume's members and garbage on this node, by replica.
func (s *Service) replicasHere(o *v1alpha1.VolumeObject) map[string]string {
	here := map[string]string{}
	for _, m := range o.Status.Members {
		if m.Node == s.cfg.Node {
			here[m.Replica] = m.Disk
		}
	}
	for _, g := range o.Status.Garbage {
		if g.Node == s.cfg.Node {
			here[g.Replica] = g.Disk
		}
	}
	return here
}

// Named are the directories of a tenant that some volume names, whether they are there or not.
func (s *Service) Named(namespace string) (names []string) {
	for _, r := range s.ledger.All() {
		if r.Object.Namespace == namespace {
			names = slices.AppendSeq(append(names, r.Disk, s.diskOf(r)), maps.Values(s.replicasHere(r.Object)))
		}
	}
	return names
}

// wanted tells whether a volume has a replica here that counts, or shall.
func (s *Service) wanted(r ledger.Record) bool {
	v := r.Object.Volume()
	return !r.Retired && v.Phase != v1alpha1.VolumeDeleted &&
		(volume.WantedOn(&v, s.cfg.Node) || volume.HasMember(&v, s.cfg.Node))
}

// assign decides anew what the keepers serve, and has every desk look at its view.
func (s *Service) assign() {
	pods := s.cfg.Pods.Admitted() // first: the ledger has the claim of each
	records := slices.DeleteFunc(s.ledger.All(), func(r ledger.Record) bool { return !s.wanted(r) })
	ofPods := s.dirsOfPods(pods, records)
	missing, byDir := map[string]bool{}, map[Dir][]*v1alpha1.VolumeObject{}
	for i, r := range records {
		if v := r.Object.Volume(); !v.Several() {
			// No keeper serves an only replica. A directory of engine local has no replica in it.
			if v.Phase == v1alpha1.VolumeReady && !strings.HasPrefix(s.diskOf(r), "local-") {
				s.findMissing(r.Object, missing)
			}
			continue
		}
		if s.findMissing(r.Object, missing) {
			continue
		}
		dir, err := s.ensureDisk(&records[i], records, ofPods)
		if err != nil {
			s.volumeEvent(r.Object, true, "ReplicaFailed", "node %s cannot create a disk directory for a replica: %v", s.cfg.Node, err)
		} else if !ofPods[dir] {
			byDir[dir] = append(byDir[dir], r.Object)
		} else if strands(pods, dir, r.Object.Name) {
			for id := range s.replicasHere(r.Object) { // the keeper makes another, in a directory of its own
				missing[health.ReplicaKey(r.Object.ID(), id)] = true
			}
		}
	}
	kept := s.giveToKeepers(byDir)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kept, s.missing = kept, missing
	close(s.changed)
	s.changed = make(chan struct{})
}

// dirsOfPods are the directories that a pod has, or is expected to take. Pods that have lost a volume are
// fenced.
func (s *Service) dirsOfPods(pods []Pod, records []ledger.Record) map[Dir]bool {
	dirs := map[Dir]bool{}
	for _, p := range pods {
		for name, given := range p.Volumes {
			if r, known := s.ledger.Find(p.Namespace, name); known && r.Object.Status.OwnerUID != p.UID {
				s.cfg.Pods.Fence(p.UID, r.Object)
				continue
			}
			dirs[Dir{p.Namespace, given.Disk}] = true
			s.Reserve(Dir{p.Namespace, given.Disk})
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.reserved, func(_ Dir, at time.Time) bool { return time.Since(at) >= PodGrace })
	for _, r := range records {
		st, dir := &r.Object.Status, Dir{r.Object.Namespace, s.diskOf(r)}
		if _, reserved := s.reserved[dir]; st.OwnerNode == s.cfg.Node && (reserved || st.Phase == v1alpha1.VolumePending) {
			dirs[dir] = true
		}
	}
	return dirs
}

// strands tells whether a pod has a directory, and a volume in it no more.
func strands(pods []Pod, dir Dir, volume string) (stranded bool) {
	for _, p := range pods {
		for name, given := range p.Volumes {
			if p.Namespace == dir.Namespace && name == volume {
				return false
			}
			stranded = stranded || Dir{p.Namespace, given.Disk} == dir
		}
	}
	return stranded
}

// findMissing notes the members of a volume that should be on this node's disk, and are not.
func (s *Service) findMissing(o *v1alpha1.VolumeObject, missing map[string]bool) (found bool) {
	for _, m := range o.Status.Members {
		if m.Node != s.cfg.Node || m.Lost {
			continue
		}
		if have, err := s.cfg.Disks.Replicas(Dir{o.Namespace, m.Disk}); err == nil && !slices.Contains(have, m.Replica) {
			missing[health.ReplicaKey(o.ID(), m.Replica)], found = true, true
		}
	}
	return found
}

// Missing tells whether a volume has such a member.
func (s *Service) Missing(o *v1alpha1.VolumeObject) bool { return s.findMissing(o, map[string]bool{}) }

// ensureDisk chooses a volume's directory if it has none: that of its slot's other volumes, or a new one.
func (s *Service) ensureDisk(r *ledger.Record, all []ledger.Record, ofPods map[Dir]bool) (_ Dir, err error) {
	dir := Dir{r.Object.Namespace, s.diskOf(*r)}
	if dir.Name != "" {
		return dir, nil
	}
	used := slices.Collect(maps.Values(s.replicasHere(r.Object)))
	for _, other := range all {
		its := Dir{other.Object.Namespace, s.diskOf(other)}
		if volume.Slot(other.Object) != volume.Slot(r.Object) || !new(other.Object.Volume()).Several() {
			continue
		}
		if its.Name != "" && !ofPods[its] && !slices.Contains(used, its.Name) {
			dir = its
		}
	}
	if dir.Name == "" {
		if dir.Name, err = s.cfg.Disks.Create(dir.Namespace); err != nil {
			return dir, err
		}
	}
	r.Disk = dir.Name
	return dir, s.ledger.UpdateRecord(r.Object, func(r *ledger.Record) error { r.Disk = dir.Name; return nil })
}

// giveToKeepers prepares directories, and returns the volumes in those that are ready, by tenant.
func (s *Service) giveToKeepers(byDir map[Dir][]*v1alpha1.VolumeObject) map[string][]string {
	kept, prepared := map[string][]string{}, map[Dir]int64{}
	for dir, volumes := range byDir {
		var bytes int64
		var names []string
		for _, o := range volumes {
			bytes, names = bytes+o.Spec.Size, append(names, o.Name)
		}
		if s.prepared[dir] != bytes {
			if err := s.cfg.Disks.HandToKeeper(dir, bytes); err != nil {
				s.volumeEvent(volumes[0], true, "ReplicaFailed",
					"cannot hand the replica over to the keeper on node %s: %v", s.cfg.Node, err)
				continue
			}
		}
		prepared[dir], kept[dir.Namespace] = bytes, append(kept[dir.Namespace], names...)
	}
	s.prepared = prepared
	return kept
}
