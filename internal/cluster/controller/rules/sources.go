package rules

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook"
)

// VolumeNamed returns the Volume of the bound claim with a name, or else the Volume with that name, or nil.
func (s *State) VolumeNamed(namespace, name string) *v1alpha1.VolumeObject {
	if o := s.Bound[namespace+"/"+name]; o != nil {
		return o
	}
	for _, o := range s.Volumes {
		if o.Namespace == namespace && o.Name == name {
			return o
		}
	}
	return nil
}

// keptByPV reports whether a PersistentVolume still needs the data of a Volume.
func (s *State) keptByPV(o *v1alpha1.VolumeObject) bool {
	return o.Status.HandedOverTo == "" && (s.Named[pvc.HandleOf(o).String()] || s.Named[o.Status.ImportedFrom])
}

// KeeperNodes returns the nodes on which a keeper serves a voting data replica of a volume. Replicas
// that are in sync come first, and the owner of a shared volume before them.
func (s *State) KeeperNodes(o *v1alpha1.VolumeObject) []string {
	if o.Status.Phase != v1alpha1.VolumeReady || !new(o.Volume()).UsesReplicaGroup() {
		return nil
	}
	var best, others []string
	for _, m := range o.Status.Members {
		switch ofPod := m.Node == o.Status.OwnerNode && !o.KeeperOwned(); {
		case !m.Votes() || m.Witness || !working(s.Replica(o, m)) || ofPod && s.InUse(o):
		case s.inSync(o, m) && o.KeeperOwned() && m.Node == o.Status.OwnerNode:
			best = slices.Insert(best, 0, m.Node)
		case s.inSync(o, m) && !ofPod: // the last pod's directory stays reserved for a while
			best = append(best, m.Node)
		default:
			others = append(others, m.Node)
		}
	}
	return append(best, others...)
}

// AwaitsSourceRelease reports whether a purged volume may still pin its dataSource in a bucket.
func (s *State) AwaitsSourceRelease(t volume.Tombstone) bool {
	return t.Purge && volume.ActivityOf(t.Volume).Is(volume.WithSource) && s.Classes[t.Volume.Spec.Class].Bucket.URL != "" &&
		!slices.ContainsFunc(s.Volumes, t.Of) && !s.onAnyNode(t)
}

// readsOnly reports whether all volumes of a pod are ReadOnlyMany claims, which any node can serve.
func (s *State) readsOnly(pod *corev1.Pod) bool {
	writable, others := s.ClaimsOf(pod)
	return len(writable)+len(webhook.VolumesOf(pod.Annotations)) == 0 && !others && len(pvc.Uses(pod)) > 0
}
