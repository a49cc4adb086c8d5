package rules

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// State is a cluster at one moment.
type State struct {
	Now     time.Time
	Volumes []*v1alpha1.VolumeObject
	Classes map[string]v1alpha1.VolumeClassSpec
	Nodes   map[string]Node // one that is not here is gone
	Pods    []*corev1.Pod   // that were injected, and have not ended
	OwnPods []*corev1.Pod   // Remora's
	Self    *corev1.Pod     // the controller's, whose image guards get; nil outside of a cluster
	Budgets map[string]*policyv1.PodDisruptionBudget

	Contacts   []*corev1.ConfigMap
	Tombstones []*corev1.ConfigMap
	KeptKeys   map[string]bool // by the volume's ID
	// Orphans tells whether the workload is gone, of those Volumes whose Reclaim is Delete for which that is
	// known.
	Orphans map[types.UID]bool
	// Uninstalling: the definition of Volumes is being deleted, and they with it.
	Uninstalling bool
}

// Node is what is known of one.
type Node struct {
	Object  *corev1.Node
	Renewed time.Time    // its Lease, by its own clock: only a change means something
	Report  *health.Node // nil: its plugin does not answer
}

func (n Node) tainted(key string) bool {
	return n.Object != nil && slices.ContainsFunc(n.Object.Spec.Taints, func(t corev1.Taint) bool { return t.Key == key })
}

func (n Node) cordoned() bool { return n.Object != nil && n.Object.Spec.Unschedulable }

// Replica is what a member's server says of it; without a State where none does.
func (s *State) Replica(o *v1alpha1.VolumeObject, m v1alpha1.Member) health.Replica {
	if report := s.Nodes[m.Node].Report; report != nil && !m.Lost {
		return report.Replicas[health.ReplicaKey(o.ID(), m.Replica)]
	}
	return health.Replica{}
}

func (s *State) inSync(o *v1alpha1.VolumeObject, m v1alpha1.Member) bool {
	return m.Votes() && s.Replica(o, m).State == status.InSync
}

// Majority tells whether a volume has one in sync without some nodes, and a copy of the content among it.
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

// Settled tells whether a volume has the members that it shall, all in sync.
func (s *State) Settled(o *v1alpha1.VolumeObject) bool {
	v := o.Volume()
	return len(v.Members) == v.Voters() && !slices.ContainsFunc(v.Members, func(m v1alpha1.Member) bool {
		return m.Role != v1alpha1.RoleVoter || !s.inSync(o, m)
	})
}

// Survivor is the copy that a volume without a majority would go on with: of those that answer, the one that
// has most.
func (s *State) Survivor(o *v1alpha1.VolumeObject) (best v1alpha1.Member, _ error) {
	for _, m := range o.Status.Members {
		r := s.Replica(o, m)
		if r.Leader != "" {
			return best, fmt.Errorf("the replica on %s has a leader, so the volume has a quorum and no loss to accept", m.Node)
		}
		if m.Votes() && !m.Witness && working(r) && (best.Replica == "" || volume.HasMore(&r.Hosted, new(s.Replica(o, best).Hosted))) {
			best = m
		}
	}
	if best.Replica == "" {
		return best, errors.New("no replica of the volume is running, so it cannot continue from one; see kubectl remora doctor")
	}
	return best, nil
}

func working(r health.Replica) bool {
	return r.State == status.InSync || r.State == status.Syncing || r.State == status.Rebuilding
}

// Reclaim is what becomes of a volume without its workload.
func (s *State) Reclaim(o *v1alpha1.VolumeObject) v1alpha1.Reclaim {
	return cmp.Or(o.Spec.Reclaim, s.Classes[o.Spec.Class].Reclaim, v1alpha1.ReclaimRetain)
}

func (s *State) keepFor(o *v1alpha1.VolumeObject) time.Duration {
	if d, err := time.ParseDuration(cmp.Or(o.Spec.KeepFor, s.Classes[o.Spec.Class].KeepFor)); err == nil && d >= 0 {
		return d
	}
	return 24 * time.Hour
}
