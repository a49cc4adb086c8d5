package rules

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/pvc"
)

// State is the observed state of a cluster at one point in time.
type State struct {
	Now     time.Time
	Volumes []*v1alpha1.VolumeObject
	Classes map[string]v1alpha1.VolumeClassSpec // each with the bucket that it uses
	Buckets map[string]ClassBucket              // by class
	Nodes   map[string]Node                     // by name; a deleted node has no entry
	Pods    []*corev1.Pod                       // injected pods that have not terminated
	OwnPods []*corev1.Pod                       // pods in Remora's own namespace
	Self    *corev1.Pod                         // the controller's pod, whose image the guards use; nil outside a cluster
	Budgets map[string]*policyv1.PodDisruptionBudget

	// Uninjected lists the pending pods that have claims, but no sidecar.
	Uninjected []*corev1.Pod
	// Bound holds the Volumes of claims, by the claim's namespace/name. Named holds the volume handles
	// of all PersistentVolumes.
	Bound map[string]*v1alpha1.VolumeObject
	Named map[string]bool
	// BoundClaims holds the claims of Bound, under the same keys.
	BoundClaims map[string]*corev1.PersistentVolumeClaim

	// Proposals lists the Volumes that nodes have created and the controller has yet to accept. They are not
	// in Volumes.
	Proposals []*v1alpha1.VolumeObject
	// Slots has an entry for each bound pod that is starting with annotated volumes.
	Slots map[types.UID]PodSlot
	// GrantKey signs grants. It is nil where nodes need none, as in dev mode.
	GrantKey volume.GrantKey

	Contacts   []*corev1.ConfigMap
	Tombstones []*corev1.ConfigMap
	// Parsed may hold the decoded form of Tombstones; see Tombstone.
	Parsed   map[*corev1.ConfigMap]volume.Tombstone
	KeptKeys map[string]bool // IDs of the volumes whose keys have been backed up
	// Orphans records whether a Volume's workload is gone. It has entries only for recently checked
	// Volumes whose reclaim policy is Delete.
	Orphans map[types.UID]bool
	// Tenants holds the namespaces, by name.
	Tenants map[string]*corev1.Namespace
	// Site identifies the cluster to its standbys. It is the UID of the namespace kube-system.
	Site string
	// Uninstalling is true while the Volume CRD, and with it every Volume, is being deleted.
	Uninstalling bool
	// AtPodLimit reports whether a node has as many pods as its kubelet admits. It may be nil.
	AtPodLimit func(node string) bool

	indexed *index
}

// Tombstone decodes one of Tombstones. The Volume in the result must not be modified.
func (s *State) Tombstone(m *corev1.ConfigMap) (volume.Tombstone, error) {
	if t, parsed := s.Parsed[m]; parsed {
		return t, nil
	}
	return volume.ParseTombstone(m)
}

// Node is the observed state of one node.
type Node struct {
	Object  *corev1.Node
	Renewed time.Time    // last Lease renewal by the node's own clock; only changes are meaningful
	Report  *health.Node // nil if the node plugin does not respond
}

func (n Node) tainted(key string) bool {
	return n.Object != nil && slices.ContainsFunc(n.Object.Spec.Taints, func(t corev1.Taint) bool { return t.Key == key })
}

// Cordoned reports whether the node is marked unschedulable.
func (n Node) Cordoned() bool { return n.Object != nil && n.Object.Spec.Unschedulable }

// Removing reports whether Karpenter or Cluster Autoscaler is about to delete the node.
func (n Node) Removing() bool { return volume.NodeRemoving(n.Object) }

func (n Node) evacuating() bool { return volume.NodeEvacuating(n.Object) }

func (n Node) zone() string { return volume.NodeZone(n.Object) }

// Replica returns the latest health report for a member. Its State is empty if no process reports
// on the member.
func (s *State) Replica(o *v1alpha1.VolumeObject, m v1alpha1.Member) health.Replica {
	if report := s.Nodes[m.Node].Report; report != nil && !m.Lost {
		return report.Replica(o.ID(), m.Replica)
	}
	return health.Replica{}
}

func (s *State) inSync(o *v1alpha1.VolumeObject, m v1alpha1.Member) bool {
	return m.Votes() && s.Replica(o, m).State == status.InSync
}

// Majority reports whether a volume has a quorum of in-sync voters, including a data replica,
// without counting the given nodes.
func (s *State) Majority(o *v1alpha1.VolumeObject, without ...string) bool {
	voters, good, content := 0, 0, false
	for _, m := range o.Status.Members {
		if m.Votes() {
			voters++
		}
		if s.inSync(o, m) && !slices.Contains(without, m.Node) {
			good, content = good+1, content || !m.Witness
		}
	}
	return o.Status.Phase == v1alpha1.VolumeReady && good > voters/2 && content
}

// Settled reports whether a volume has exactly its intended members, and all of them are in sync.
func (s *State) Settled(o *v1alpha1.VolumeObject) bool {
	v := o.Volume()
	return len(v.Members) == v.Voters() && !slices.ContainsFunc(v.Members, func(m v1alpha1.Member) bool {
		return m.Role != v1alpha1.RoleVoter || !s.inSync(o, m)
	})
}

// Survivor returns the replica from which a volume without a quorum would continue after
// accept-loss: the most up-to-date running replica. A learner qualifies if it has every block, on its
// disk or in the bucket.
func (s *State) Survivor(o *v1alpha1.VolumeObject) (best v1alpha1.Member, _ error) {
	var incomplete []string // nodes
	for _, m := range o.Status.Members {
		r := s.Replica(o, m)
		if r.Leader != "" {
			return best, fmt.Errorf("the replica on %s has a leader, so the volume has a quorum and no loss to accept", m.Node)
		}
		switch {
		case m.Witness || !working(r):
		case !m.Votes() && !m.Filled && !r.Complete:
			incomplete = append(incomplete, m.Node)
		case best.Replica == "" || volume.HasMore(&r.Hosted, new(s.Replica(o, best).Hosted)):
			best = m
		}
	}
	switch {
	case best.Replica != "":
		return best, nil
	case len(incomplete) > 0:
		return best, fmt.Errorf("%w (on %s), and lack data that is not in a bucket; bring back a node that had a "+
			"voting replica, or %s", ErrOnlyIncomplete, strings.Join(incomplete, ", "), restoreInstead(o))
	}
	return best, fmt.Errorf("no replica of the volume is running, so it cannot continue from one; kubectl remora doctor "+
		"shows how to start them; if all disks are destroyed, %s", restoreInstead(o))
}

// ErrOnlyIncomplete means that none of a volume's running replicas can continue alone.
var ErrOnlyIncomplete = errors.New("the only running replicas were still being rebuilt")

// restoreInstead returns the advice for a volume that no replica can continue.
func restoreInstead(o *v1alpha1.VolumeObject) string {
	advice := "restore a snapshot to a new volume (docs/backup/restore-and-clone.md)"
	if from := volume.ActivityOf(o).Origin; from.Kind != "" {
		advice += fmt.Sprintf("; this one was created from %v", from)
	} else if from := o.Status.RestoredFrom; from != "" {
		advice += fmt.Sprintf("; this one was restored from %q", from)
	}
	return advice
}

// InUse reports whether the owner, a guest or a client of a volume exists and has not ended.
func (s *State) InUse(o *v1alpha1.VolumeObject) bool {
	pods := s.index().pods
	return pods[o.Status.OwnerUID] != nil || slices.ContainsFunc(o.Status.Guests, func(g v1alpha1.Guest) bool { return pods[g.UID] != nil }) ||
		slices.ContainsFunc(o.Status.Clients, func(c v1alpha1.Client) bool { return pods[c.UID] != nil })
}

// IsGuest reports whether a pod shares a volume that another pod's sidecar serves.
func IsGuest(o *v1alpha1.VolumeObject, pod *corev1.Pod) bool {
	return slices.Contains(o.Status.Guests, v1alpha1.Guest{Pod: pod.Name, UID: string(pod.UID)})
}

// ClaimsOf returns the writable Volumes of a pod's claims, and whether the pod has claims without a
// Volume.
func (s *State) ClaimsOf(pod *corev1.Pod) (volumes []*v1alpha1.VolumeObject, others bool) {
	for _, use := range pvc.Uses(pod) {
		if o := s.Bound[pod.Namespace+"/"+use.Claim]; o == nil {
			others = true
		} else if !o.Spec.ReadOnly {
			volumes = append(volumes, o)
		}
	}
	return volumes, others
}

func working(r health.Replica) bool {
	return r.State == status.InSync || r.State == status.Syncing || r.State == status.Rebuilding
}

// Reclaim returns the policy that applies to a volume when its workload is deleted. The volume of a
// claim outlives every workload.
func (s *State) Reclaim(o *v1alpha1.VolumeObject) v1alpha1.Reclaim {
	if o.Spec.Claim != "" {
		return v1alpha1.ReclaimRetain
	}
	return cmp.Or(o.Spec.Reclaim, s.Classes[o.Spec.Class].Reclaim, v1alpha1.ReclaimRetain)
}

func (s *State) keepFor(o *v1alpha1.VolumeObject) time.Duration {
	if volume.ActivityOf(o).Is(volume.WithoutReplicas) { // its data is in the bucket
		return 0
	}
	if d, err := time.ParseDuration(cmp.Or(o.Spec.KeepFor, s.Classes[o.Spec.Class].KeepFor)); err == nil && d >= 0 {
		return d
	}
	return 24 * time.Hour
}
