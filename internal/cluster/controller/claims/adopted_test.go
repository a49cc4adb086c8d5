package claims

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// loseEtcd deletes the objects of newBoundWorld, and returns its Volume, which n1 then reports as stranded.
func (w *world) loseEtcd() *v1alpha1.VolumeObject {
	o := w.Volumes[0]
	w.Volumes, w.PVs, w.Claims, w.Namespaces["shop"].Name = nil, nil, nil, "shop"
	list, err := json.Marshal([]volume.Stranded{{Namespace: "shop", Name: o.Name, ID: o.ID(), Claim: "data"}})
	require.NoError(w.t, err)
	w.Contacts = []*corev1.ConfigMap{{Name: health.ContactName("n1"),
		Data: health.Contact{Stranded: string(list)}.Data()}}
	return o
}

func TestARecreatedClaimGetsItsAdoptedVolume(t *testing.T) {
	w := newBoundWorld(t)
	lost := w.loseEtcd()
	c := w.addClaim("data")
	require.Empty(t, w.settle(), "an empty volume must not take the claim")
	require.Contains(t, w.events[volume.ReasonStranded], "kubectl remora adopt -n shop "+lost.ID())

	w.Volumes = append(w.Volumes, volume.Adopted(lost))
	w.created(w.Volumes[0])
	c.Spec.Resources.Requests = storage("2Gi")
	require.Empty(t, w.settle())
	require.Contains(t, w.events["ProvisioningFailed"], "at most 1Gi")

	c.Spec.Resources.Requests = storage("1Gi")
	w.settle()
	require.Len(t, w.Volumes, 1)
	require.Equal(t, lost.ID(), w.Bound["shop/data"].ID())
	require.NotContains(t, w.Volumes[0].Annotations, volume.AnnotationAwaitsClaim)
}

func TestAnAbandonedVolumeBlocksNoClaim(t *testing.T) {
	w := newBoundWorld(t)
	lost := w.loseEtcd()
	w.Namespaces["shop"].Annotations = map[string]string{v1alpha1.AnnotationAbandon: lost.ID()}
	w.addClaim("data")
	require.Equal(t, []string{"create Volume", "create PV"}, w.settle())
}

func TestANewInstallationWaitsForItsNodes(t *testing.T) {
	w := newWorld(t)
	w.OwnPods = []*corev1.Pod{{Name: "remora-node-x",
		Labels: map[string]string{"app.kubernetes.io/name": "remora-node"}}}
	w.created(w.OwnPods[0])
	w.addClaim("data")
	require.Empty(t, w.settle(), "the node may have the claim's data")
	w.Now = w.Now.Add(time.Minute)
	require.Equal(t, []string{"create Volume", "create PV"}, w.settle())
}
