package rules

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// A grant never follows from what a node without one has written. It has one of three causes:
//
//  1. The Volume names the node. Only the controller and granted nodes can do that.
//  2. A pod that may use the volume is bound to the node.
//  3. The node presents grants that the controller has signed for a generation that the object has not
//     left behind. That happens only if the object was lost, or etcd was restored from a backup.

// proposalTimeout is how long the cache may lack the pod for which a node has proposed a Volume.
const proposalTimeout = 10 * time.Second

// PodSlot identifies the annotated volumes that a starting pod may acquire.
type PodSlot struct {
	spec.Slot
	Volumes []string // their names in the pod
}

// has reports whether a Volume's name belongs to the slot, and whether other pods may acquire it too.
func (s PodSlot) has(object string) (found, contested bool) {
	return slices.ContainsFunc(s.Volumes, func(name string) bool {
		if s.Name != "" {
			return object == s.Volume(name, s.Name)
		}
		_, numbered := s.Index(name, object)
		return numbered
	}), s.Name == ""
}

// grantRules are the rules for status.grants.
type grantRules struct {
	*pass
	claimants map[*v1alpha1.VolumeObject][]*corev1.Pod // the bound pods that use each claim
	starting  map[string][]*corev1.Pod                 // the bound pods that have a PodSlot, by namespace
	proofs    map[string][]volume.GrantProof           // valid ones, by volume ID
}

func (p *pass) newGrantRules() *grantRules {
	g := &grantRules{pass: p, claimants: map[*v1alpha1.VolumeObject][]*corev1.Pod{}, starting: map[string][]*corev1.Pod{},
		proofs: map[string][]volume.GrantProof{}}
	if p.GrantKey == nil {
		return g
	}
	for _, pod := range p.Pods {
		if pod.Spec.NodeName == "" {
			continue
		}
		for _, use := range pvc.Uses(pod) {
			if o := p.Bound[pod.Namespace+"/"+use.Claim]; o != nil {
				g.claimants[o] = append(g.claimants[o], pod)
			}
		}
		if _, starts := p.Slots[pod.UID]; starts {
			g.starting[pod.Namespace] = append(g.starting[pod.Namespace], pod)
		}
	}
	for _, m := range p.Contacts {
		var proofs []volume.GrantProof
		if c := health.ParseContact(m.Name, m.Data); c.Proofs != "" && json.Unmarshal([]byte(c.Proofs), &proofs) == nil {
			for _, proof := range proofs {
				if p.GrantKey.Proves(proof, c.Node) {
					g.proofs[proof.ID] = append(g.proofs[proof.ID], proof)
				}
			}
		}
	}
	return g
}

// podNodes returns the nodes of the pods that may use a volume.
func (g *grantRules) podNodes(o *v1alpha1.VolumeObject) (nodes []string) {
	for _, pod := range g.claimants[o] {
		nodes = append(nodes, pod.Spec.NodeName)
	}
	if o.Spec.Claim != "" {
		return nodes
	}
	owner := g.Owner(o)
	for _, pod := range g.starting[o.Namespace] {
		if found, contested := g.Slots[pod.UID].has(o.Name); found && (!contested || owner == nil || owner.DeletionTimestamp != nil) {
			nodes = append(nodes, pod.Spec.NodeName)
		}
	}
	return nodes
}

// awaited reports whether a node waits for a grant, so that a pass must not skip the volume.
func (g *grantRules) awaited(o *v1alpha1.VolumeObject) bool {
	return len(g.proofs[o.ID()]) > 0 ||
		slices.ContainsFunc(g.podNodes(o), func(node string) bool { return !slices.Contains(o.Status.Grants.Nodes, node) })
}

// update sets the grants of o, which is the changed copy of was. It reports whether they must be stored.
func (g *grantRules) update(o, was *v1alpha1.VolumeObject) (changed bool) {
	if g.GrantKey == nil {
		return false
	}
	old := o.Status.Grants
	next := v1alpha1.Grants{Nodes: volume.Named(o), Generation: old.Generation, Signature: old.Signature}
	entrusted, rolledBack := old.Classes, false
	for _, proof := range g.proofs[o.ID()] {
		if proof.Namespace == o.Namespace && proof.Generation >= o.Status.Generation {
			next.Nodes, entrusted = append(next.Nodes, proof.Nodes...), slices.Concat(entrusted, proof.Classes)
			next.Classes = append(next.Classes, proof.Classes...) // the repair may bind the volume to one of them
			rolledBack = rolledBack || proof.Generation > o.Status.Generation
		}
	}
	if !rolledBack { // a pod on another node could mount an outdated or empty volume
		next.Nodes = append(next.Nodes, g.podNodes(was)...)
	}
	next.Classes = append(next.Classes, o.Spec.Class)
	if cold := o.Status.Cold.Class; slices.Contains(entrusted, cold) || len(old.Classes) == 0 {
		next.Classes = append(next.Classes, cold)
	}
	if o.Status.Phase == v1alpha1.VolumePending {
		next.From = o.Spec.From
	}
	if owner := g.Owner(o); owner != nil && o.Spec.Claim == "" {
		for name, use := range spec.BucketUsesOf(owner) {
			if label := o.Labels[spec.Domain+"/volume"]; strings.HasPrefix(o.Name, name+"-") && cmp.Or(label, name) == name {
				if next.Classes = append(next.Classes, use.Class); o.Status.Phase == v1alpha1.VolumePending {
					next.From = use.From
				}
			}
		}
	}
	next.Nodes, next.Classes = sortedSet(next.Nodes), sortedSet(next.Classes)
	revoked := slices.ContainsFunc(old.Nodes, func(node string) bool { return !slices.Contains(next.Nodes, node) })
	if revoked && old.Generation >= o.Status.Generation { // invalidates the signature that the node may have kept
		volume.Store(o, o.Volume(), g.Now)
	}
	o.Status.Grants = next
	return !reflect.DeepEqual(old, next) || g.GrantKey.Sign(volume.ProofOf(o)) != old.Signature
}

func sortedSet(names []string) []string {
	slices.Sort(names)
	if names = slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "" }); len(names) == 0 {
		return nil
	}
	return names
}

// sign signs the grants of an object that is about to be stored.
func (g *grantRules) sign(o *v1alpha1.VolumeObject) {
	if g.GrantKey != nil {
		o.Status.Grants.Generation = o.Status.Generation
		o.Status.Grants.Signature = g.GrantKey.Sign(volume.ProofOf(o))
	}
}

// reviewProposals accepts or deletes the Volumes that nodes have created. A node mounts none of them, so a
// deletion loses no data.
func (g *grantRules) reviewProposals() {
	for _, was := range g.Proposals {
		o, err := was.DeepCopy(), error(nil)
		if volume.IsRevived(o) {
			err = g.checkRevived(o)
		} else {
			o.Status.Grants, err = v1alpha1.Grants{}, g.checkNew(o)
		}
		switch {
		case err == nil && o.DeletionTimestamp == nil:
			o.Status.ProposedBy = ""
			o.Set(o.Volume())
			g.update(o, was)
			g.sign(o)
			g.do(Update, o, Event{})
		case errors.Is(err, errNoPod) && !g.lasted(proposalTimeout, fact{"proposed", string(o.UID), nil}):
		case len(o.Finalizers) > 0:
			o.Finalizers = nil
			g.do(Update, o, Event{})
		case err != nil:
			g.do(Delete, was, warning("ProposalRefused", "deleting the Volume that node %s has created, because %v", was.Status.ProposedBy, err))
		}
	}
}

var errNoPod = errors.New("no pod on that node asks for it")

// checkNew returns an error unless a pod on the proposing node asks for a new, empty Volume like o.
func (g *grantRules) checkNew(o *v1alpha1.VolumeObject) error {
	st, pod := &o.Status, g.index().pods[o.Status.OwnerUID]
	if pod == nil || pod.Namespace != o.Namespace || pod.Spec.NodeName != st.ProposedBy {
		return errNoPod
	} else if found, _ := g.Slots[pod.UID].has(o.Name); !found {
		return errNoPod
	}
	// The sidecar's arguments omit the volumes of engine local, whose classes have no bucket.
	if (!EngineLocal(o) || g.Classes[o.Spec.Class].Bucket.URL != "") && !slices.Contains(spec.ClassesOf(pod), o.Spec.Class) {
		return fmt.Errorf("pod %s does not ask for class %s", pod.Name, o.Spec.Class)
	}
	return checkEmpty(o)
}

// checkEmpty returns an error if a new Volume refers to any data, or to another node than the proposing one.
func checkEmpty(o *v1alpha1.VolumeObject) error {
	st := &o.Status
	refers := o.Spec.Claim+o.Spec.From+st.KeyID+st.RestoredFrom+st.ImportedFrom+st.Cold.Class != "" || volume.HasOrigin(o)
	if refers || o.Spec.ReadOnly || o.Shared() || st.Phase != v1alpha1.VolumePending && !EngineLocal(o) ||
		!slices.Equal(volume.Watchers(o), []string{st.ProposedBy}) {
		return errors.New("it is not the empty volume of a pod")
	}
	return nil
}

// checkRevived returns an error unless the proposing node may recreate a lost Volume. Without a proof, it
// removes the grants from o.
func (g *grantRules) checkRevived(o *v1alpha1.VolumeObject) error {
	if slices.ContainsFunc(g.Volumes, func(other *v1alpha1.VolumeObject) bool { return other.ID() == o.ID() }) {
		return errors.New("another Volume has its ID")
	}
	grants := o.Status.Grants
	proven := g.GrantKey.Proves(volume.ProofOf(o), o.Status.ProposedBy) && slices.Contains(grants.Classes, o.Spec.Class) &&
		(o.Status.Phase != v1alpha1.VolumePending || o.Spec.From == "" || o.Spec.From == grants.From)
	deleted := slices.ContainsFunc(g.Tombstones, func(m *corev1.ConfigMap) bool {
		t, err := g.Tombstone(m)
		return err == nil && t.Of(o) && (!proven || t.Volume.Status.Generation >= grants.Generation)
	})
	if !proven {
		o.Status.Grants = v1alpha1.Grants{}
	}
	namespace := g.Tenants[o.Namespace]
	switch {
	case namespace != nil && volume.AdoptionRequested(namespace, o):
	case deleted:
		return errors.New("the volume was deleted; fix: kubectl remora undelete")
	case !proven && o.Namespace != v1alpha1.LocalBucketName: // which has no other tenant
		return fmt.Errorf("the node cannot prove that it was granted the volume; fix: kubectl remora adopt -n %s %s", o.Namespace, o.Name)
	}
	return nil
}

// BucketNodes returns the nodes that get the bucket credentials of a class, so that the controller can send its
// requests through their keepers.
func (s *State) BucketNodes(class string) []string {
	nodes := s.RelayNodes()
	for _, o := range s.Volumes {
		if slices.Contains(o.Status.Grants.Classes, class) {
			nodes = append(nodes, ContentNodes(o)...)
		}
	}
	return sortedSet(nodes)
}

// ContentNodes returns the nodes that read a volume's content from a disk or a bucket.
func ContentNodes(o *v1alpha1.VolumeObject) []string {
	if o.Spec.ReadOnly {
		return o.Status.Grants.Nodes
	}
	return volume.KeyNodes(o)
}

// RelayNodes returns the nodes that get the bucket credentials of all classes: those of the controller, which
// can read them anyway. If none of those has a keeper, it adds the first node that has one.
func (s *State) RelayNodes() (nodes []string) {
	for _, pod := range s.OwnPods {
		if pod.Labels[labelName] == "remora-controller" && pod.Spec.NodeName != "" {
			nodes = append(nodes, pod.Spec.NodeName)
		}
	}
	if i := slices.IndexFunc(s.index().nodes, s.HasKeeper); i >= 0 && !slices.ContainsFunc(nodes, s.HasKeeper) {
		nodes = append(nodes, s.index().nodes[i])
	}
	return nodes
}

// HasKeeper reports whether a node's plugin responds, and has a keeper.
func (s *State) HasKeeper(node string) bool {
	return s.Nodes[node].Report != nil && s.Nodes[node].Report.Keeper
}
