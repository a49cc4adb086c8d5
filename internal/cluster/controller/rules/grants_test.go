package rules

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/volumetest"
)

func newGrantingWorld(t *testing.T) *world {
	w := newWorld(t, 5)
	w.GrantKey, w.Slots = volume.GrantKey("key"), map[types.UID]PodSlot{}
	w.run(time.Minute)
	require.Equal(t, []string{"n1", "n2", "n3"}, w.Volumes[0].Status.Grants.Nodes)
	return w
}

// addStarting binds a pod to a node that may acquire the volume "data" of a slot.
func (w *world) addStarting(namespace, uid, slot, node string) *corev1.Pod {
	pod := &corev1.Pod{Namespace: namespace, Name: slot, UID: types.UID(uid),
		Spec: corev1.PodSpec{NodeName: node, InitContainers: []corev1.Container{{Name: "remora",
			Args: []string{"--mode=node", "--volume=name=data,class=replicated,size=1073741824,replicas=3,sealing=on,trace=every"}}}}}
	w.Pods, w.Slots[pod.UID] = append(w.Pods, pod), PodSlot{Name: slot, Volumes: []string{"data"}}
	return pod
}

func TestAGrantFollowsThePod(t *testing.T) {
	w := newGrantingWorld(t)
	o := w.Volumes[0]
	w.addStarting("bank", "namesake", "db-0", "n5")
	w.addStarting("shop", "neighbor", "web-0", "n5")
	next := w.addStarting("shop", "next", "db-0", "n4")
	w.run(time.Second)
	require.Equal(t, []string{"n1", "n2", "n3", "n4"}, o.Status.Grants.Nodes)
	kept := volume.ProofOf(o)
	require.True(t, w.GrantKey.Proves(kept, "n4"))

	w.remove(next)
	w.run(time.Minute)
	require.False(t, volume.Granted(o, "n4"))
	w.present("n4", kept)
	w.run(time.Minute)
	require.False(t, volume.Granted(o, "n4"), "a revoked grant proves nothing")
}

func (w *world) present(node string, proof volume.GrantProof) {
	text, err := json.Marshal([]volume.GrantProof{proof})
	require.NoError(w.t, err)
	w.Contacts = []*corev1.ConfigMap{{Name: health.ContactName(node),
		Data: health.Contact{Proofs: string(text)}.Data()}}
}

func TestASignedGrantSurvivesARollback(t *testing.T) {
	w := newGrantingWorld(t)
	o, proof := w.Volumes[0], volume.ProofOf(w.Volumes[0])
	proof.Nodes, proof.Generation = []string{"n4"}, proof.Generation+9
	w.present("n4", proof)
	w.run(time.Minute)
	require.False(t, volume.Granted(o, "n4"), "the signature covers the nodes")
	proof.Signature = w.GrantKey.Sign(proof)
	w.present("n5", proof)
	w.run(time.Minute)
	require.False(t, volume.Granted(o, "n4") || volume.Granted(o, "n5"), "only a node that it lists can present a proof")
	w.present("n4", proof)
	w.addStarting("shop", "next", "db-0", "n5")
	w.run(time.Second)
	require.True(t, volume.Granted(o, "n4"))
	require.False(t, volume.Granted(o, "n5"), "the pod would mount an outdated volume")
}

func TestProposals(t *testing.T) {
	type object = v1alpha1.VolumeObject
	revive := func(w *world, o *object, nodes ...string) {
		lost := volumetest.Ready("new-0", nodes...)
		lost.Status.Grants = v1alpha1.Grants{Nodes: nodes, Classes: []string{lost.Spec.Class}}
		lost.Status.Grants.Signature = w.GrantKey.Sign(volume.ProofOf(lost))
		*o = *volume.Revived(lost)
		o.Finalizers, o.Status.ProposedBy = nil, "n4"
	}
	for name, c := range map[string]struct {
		change   func(*world, *object)
		accepted bool
	}{
		"as the pod asks":     {func(*world, *object) {}, true},
		"for another node":    {func(_ *world, o *object) { o.Status.ProposedBy = "n5" }, false},
		"another name":        {func(_ *world, o *object) { o.Name = "data-other-0" }, false},
		"another namespace":   {func(_ *world, o *object) { o.Namespace = "bank" }, false},
		"another class":       {func(_ *world, o *object) { o.Spec.Class = "backed" }, false},
		"with a source":       {func(_ *world, o *object) { o.Spec.From = "data-db-0" }, false},
		"with a second node":  {func(_ *world, o *object) { o.Status.Nodes = []string{"n1"} }, false},
		"with another's ID":   {func(w *world, o *object) { o.Status.ID = w.Volumes[0].ID() }, false},
		"lost, with a proof":  {func(w *world, o *object) { revive(w, o, "n4", "n2", "n3") }, true},
		"lost, on other node": {func(w *world, o *object) { revive(w, o, "n1", "n2", "n3") }, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newGrantingWorld(t)
			w.addStarting("shop", "new", "new-0", "n4")
			o := volume.NewObject("shop", "data-new-0", "replicated", 1<<30, 3)
			v := o.Volume()
			volume.Acquire(&v, volume.Owner{Pod: "new-0", UID: "new", Node: "n4"}, "disk-0", nil)
			volume.Store(o, v, w.Now)
			o.UID, o.Finalizers, o.Status.ProposedBy = "proposal", nil, "n4"
			c.change(w, o)
			w.Proposals = []*object{o}
			w.decider.Decide(&w.State)
			w.Now = w.Now.Add(2 * proposalTimeout)
			actions := w.decider.Decide(&w.State)
			i := slices.IndexFunc(actions, func(a Action) bool { return a.Object.GetName() == o.Name })
			require.GreaterOrEqual(t, i, 0)
			require.Equal(t, c.accepted, actions[i].Verb == Update, actions[i].Message)
			require.Equal(t, c.accepted, volume.Granted(actions[i].Object.(*object), "n4"))
		})
	}
}
