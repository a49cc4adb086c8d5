package replicas

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/ledger"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// PodGrace is how long a disk directory stays reserved for the next pod before the keeper takes it
// over.
const PodGrace = 10 * time.Second

// Reserve reserves a disk directory for a pod that is about to acquire its volumes.
func (s *Service) Reserve(d Dir) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reserved[d] = time.Now()
}

// Disk returns the directory on this node that holds the volume's replica or was chosen for it, or
// "" if there is none.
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
	for _, m := range st.Members { // the older one, if the replica is changing disks
		if m.Node == s.cfg.Node && !m.Lost {
			return m.Disk
		}
	}
	// A new replica never goes into the directory of an old one, which is corrupt or awaiting
	// deletion.
	used := slices.Collect(maps.Values(s.replicasHere(r.Object)))
	if st.AssignedNode == s.cfg.Node && st.AssignedDisk != "" &&
		!slices.Contains(used, st.AssignedDisk) && !s.onFailedDisk(st.AssignedDisk) {
		return st.AssignedDisk
	}
	if slices.Contains(used, r.Disk) || s.onFailedDisk(r.Disk) {
		return ""
	}
	return r.Disk
}

// replicasHere maps the IDs of a volume's replicas on this node, including garbage, to their
// directories.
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

// Named returns the tenant's directories that any volume refers to, whether or not they exist.
func (s *Service) Named(namespace string) (names []string) {
	for _, r := range s.ledger.All() {
		if r.Object.Namespace == namespace {
			names = append(names, s.namedBy(r)...)
		}
	}
	return names
}

func (s *Service) namedBy(r ledger.Record) []string {
	return slices.AppendSeq([]string{r.Disk, s.diskOf(r)}, maps.Values(s.replicasHere(r.Object)))
}

// wanted reports whether a volume has, or should have, an active replica on this node.
func (s *Service) wanted(r ledger.Record) bool {
	v := r.Object.Volume()
	if a := volume.ActivityOf(r.Object); a.Is(volume.WithoutReplicas) && a.Worker != s.cfg.Node {
		return false // the node only has garbage
	}
	if v.KeeperOwned() && !v.UsesReplicaGroup() && v.AssignedNode != s.cfg.Node && !volume.HasMember(&v, s.cfg.Node) {
		return false // the node only has a client of a new volume
	}
	return !r.Retired && v.Phase != v1alpha1.VolumeDeleted &&
		(volume.WantedOn(&v, s.cfg.Node) || volume.HasMember(&v, s.cfg.Node))
}

// assign recomputes which volumes the keepers serve, and wakes every Handler.Watch call.
func (s *Service) assign() {
	// Read the pods before the records, so that the records include every admitted pod's ownership.
	pods := s.cfg.Pods.Admitted()
	records := slices.DeleteFunc(s.ledger.All(), func(r ledger.Record) bool { return !s.wanted(r) })
	ofPods := s.dirsOfPods(pods, records)
	missing, byDir := map[string]bool{}, map[Dir][]*v1alpha1.VolumeObject{}
	for i, r := range records {
		s.warnOfShare(r)
		if v := r.Object.Volume(); !v.UsesReplicaGroup() && !v.KeeperOwned() && volume.ActivityOf(r.Object).Worker != s.cfg.Node {
			// Keepers never serve single-replica volumes. A directory of engine local contains no
			// replica to check for.
			if v.Phase == v1alpha1.VolumeReady && !strings.HasPrefix(s.diskOf(r), "local-") {
				s.findMissing(r.Object, missing)
			}
			continue
		}
		if s.findMissing(r.Object, missing) || s.podWillJoin(r.Object, pods) {
			continue
		}
		dir, err := s.ensureDisk(&records[i], records, ofPods)
		if err != nil {
			s.volumeEvent(r.Object, true, "ReplicaFailed", "node %s cannot create a disk directory for a replica: %v", s.cfg.Node, err)
		} else if !ofPods[dir] {
			byDir[dir] = append(byDir[dir], r.Object)
			if next := s.ensureNextDisk(&records[i], records, ofPods, missing); next.Name != "" {
				byDir[next] = append(byDir[next], r.Object)
			}
		} else if strands(pods, dir, r.Object.Name) {
			// Report the replica as missing, so that the keeper rebuilds it in a separate
			// directory.
			for id := range s.replicasHere(r.Object) {
				missing[health.ReplicaKey(r.Object.ID(), id)] = true
			}
		}
	}
	prepared, kept := s.giveToKeepers(byDir), map[string][]string{}
	for _, r := range records {
		if dir := (Dir{r.Object.Namespace, s.diskOf(r)}); isPrepared(prepared, dir) && slices.Contains(byDir[dir], r.Object) {
			kept[dir.Namespace] = append(kept[dir.Namespace], r.Object.Name)
		}
	}
	s.raiseQuotas(pods)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kept, s.missing, s.prepared = kept, missing, prepared
	s.notifyLocked()
}

// dirsOfPods returns the directories that a pod uses or is expected to use. It also fences pods
// whose volume has a new owner.
func (s *Service) dirsOfPods(pods []Pod, records []ledger.Record) map[Dir]bool {
	dirs := map[Dir]bool{}
	for _, p := range pods {
		for name, given := range p.Volumes {
			if given.Guest {
				continue
			}
			if r, known := s.ledger.Find(p.Namespace, name); known && r.Object.Status.OwnerUID != p.UID {
				s.cfg.Pods.Fence(p.UID, r.Object)
				continue
			} else if s.isRemote(&p, name) {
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
		if volume.ActivityOf(r.Object).Is(volume.Reverting &^ volume.RevertWaiting) {
			continue // the next pod waits for the keeper
		}
		if _, reserved := s.reserved[dir]; st.OwnerNode == s.cfg.Node && !r.Object.KeeperOwned() && (reserved || st.Phase == v1alpha1.VolumePending) {
			dirs[dir] = true
		}
	}
	return dirs
}

// podWillJoin reports whether the volume has no member on this node, and its pod is about to create
// one. The pod's directory may hold garbage, such as the witness that the pod displaces. The keeper
// would therefore choose another directory, which the pod cannot open.
func (s *Service) podWillJoin(o *v1alpha1.VolumeObject, pods []Pod) bool {
	st, dir := &o.Status, Dir{o.Namespace, o.Status.AssignedDisk}
	if st.OwnerNode != s.cfg.Node || st.AssignedNode != s.cfg.Node || s.onFailedDisk(dir.Name) || strands(pods, dir, o.Name) ||
		slices.ContainsFunc(st.Members, func(m v1alpha1.Member) bool { return m.Node == s.cfg.Node }) {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	_, reserved := s.reserved[dir]
	return reserved
}

// strands reports whether a volume's replica is stranded: a pod uses its directory, but no longer
// uses the volume.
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

// findMissing adds to missing each member of a volume that should be on this node's disk but is
// not, or is on a failed disk. It reports whether it found any, other than the new replica of a
// change of disks.
func (s *Service) findMissing(o *v1alpha1.VolumeObject, missing map[string]bool) (found bool) {
	_, next := volume.DiskChange(new(o.Volume()), s.cfg.Node)
	for _, m := range o.Status.Members {
		if m.Node != s.cfg.Node || m.Lost {
			continue
		}
		have, err := s.cfg.Disks.Replicas(Dir{o.Namespace, m.Disk})
		if err == nil && !slices.Contains(have, m.Replica) || s.onFailedDisk(m.Disk) {
			missing[health.ReplicaKey(o.ID(), m.Replica)], found = true, found || next == nil || next.Replica != m.Replica
		}
	}
	return found
}

// Missing reports whether a replica of the volume should be on this node's disk but is not.
func (s *Service) Missing(o *v1alpha1.VolumeObject) bool { return s.findMissing(o, map[string]bool{}) }

// ensureDisk returns a volume's directory, and chooses one if the volume has none.
func (s *Service) ensureDisk(r *ledger.Record, all []ledger.Record, ofPods map[Dir]bool) (Dir, error) {
	if dir := (Dir{r.Object.Namespace, s.diskOf(*r)}); dir.Name != "" {
		return dir, nil
	}
	return s.chooseDisk(r, all, ofPods)
}

// chooseDisk records the directory for a new replica. It picks the directory of another volume in the
// same slot, or creates one.
func (s *Service) chooseDisk(r *ledger.Record, all []ledger.Record, ofPods map[Dir]bool) (_ Dir, err error) {
	dir := Dir{Namespace: r.Object.Namespace}
	used, unlisted := slices.Collect(maps.Values(s.replicasHere(r.Object))), true
	for _, other := range all {
		its := Dir{other.Object.Namespace, cmp.Or(s.nextDisk(other), s.diskOf(other))}
		if volume.Slot(other.Object) != volume.Slot(r.Object) || !new(other.Object.Volume()).UsesReplicaGroup() {
			continue
		}
		if its.Name != "" && !ofPods[its] && !slices.Contains(used, its.Name) &&
			s.cfg.DataDisks.Check(its.Name, s.diskRequest(r.Object), nil) == nil {
			dir, unlisted = its, other.Unlisted && other.Disk == its.Name
		}
	}
	if dir.Name == "" {
		if dir.Name, err = s.cfg.Disks.Create(s.diskRequest(r.Object)); err != nil {
			return dir, err
		}
	}
	r.Disk, r.Unlisted = dir.Name, unlisted
	return dir, s.ledger.UpdateRecord(r.Object, func(now *ledger.Record) error {
		now.Disk, now.Unlisted = dir.Name, unlisted && now.Object != nil && !ledger.Names(now.Object, s.cfg.Node, dir.Name)
		return nil
	})
}

func isPrepared(prepared map[Dir]int64, dir Dir) bool {
	_, is := prepared[dir]
	return is
}

// giveToKeepers prepares directories for the keepers, and returns the next value of s.prepared.
func (s *Service) giveToKeepers(byDir map[Dir][]*v1alpha1.VolumeObject) map[Dir]int64 {
	prepared := map[Dir]int64{}
	for dir, volumes := range byDir {
		var bytes int64
		for _, o := range volumes {
			bytes += o.Spec.Size
		}
		if s.prepared[dir] != bytes {
			if err := s.cfg.Disks.HandToKeeper(dir, bytes); err != nil {
				s.volumeEvent(volumes[0], true, "ReplicaFailed",
					"cannot hand the replica over to the keeper on node %s: %v", s.cfg.Node, err)
				continue
			}
		}
		prepared[dir] = bytes
	}
	return prepared
}

// raiseQuotas raises the quotas of directories whose volumes have grown since their pod's admission.
func (s *Service) raiseQuotas(pods []Pod) {
	grown := map[Dir]int64{}
	for _, p := range pods {
		admitted, now := map[Dir]int64{}, map[Dir]int64{}
		for name, given := range p.Volumes {
			if given.Remote {
				continue
			}
			dir, size := Dir{p.Namespace, given.Disk}, given.Size
			if r, known := s.ledger.Find(p.Namespace, name); known && !strings.HasPrefix(dir.Name, "local-") {
				size = max(size, r.Object.Spec.Size)
			}
			admitted[dir] += given.Size
			now[dir] += size
		}
		for dir, bytes := range now {
			if bytes == admitted[dir] {
				continue
			}
			if s.grown[dir] != bytes {
				if err := s.cfg.Disks.Limit(dir, bytes); err != nil {
					s.cfg.Logger.Error("cannot raise the quota of a disk directory", "namespace", dir.Namespace, "disk", dir.Name, "err", err)
					continue
				}
			}
			grown[dir] = bytes
		}
	}
	s.grown = grown
}
