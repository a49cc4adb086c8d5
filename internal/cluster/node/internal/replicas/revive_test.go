package replicas

import (
	"context"
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/volume/volumetest"
)

// keyStore is an Escrow for one key.
type keyStore struct {
	lost        bool
	peerOffered bool
	offered     string // the share that this node has offered
}

func (*keyStore) EscrowVersion(context.Context) (volumekey.Version, error) { return "", nil }

func (*keyStore) Escrow(_ context.Context, v v1alpha1.Volume, node string) (volumekey.Escrow, error) {
	return volumekey.Escrow{KeyID: v.KeyID, Share: hex.EncodeToString(volumekey.Split(make([]byte, 32), node))}, nil
}

func (k *keyStore) Recover(ctx context.Context, v v1alpha1.Volume, e volumekey.Escrow, offer bool) error {
	if k.lost = k.lost && !k.peerOffered; k.lost && offer {
		k.offered = e.Share
	}
	return k.ensure(ctx, v)
}

func (k *keyStore) ensure(context.Context, v1alpha1.Volume) error {
	if k.lost {
		return kube.ErrNotFound
	}
	return nil
}

// encrypt gives the volume a key, and lets the node keep its share.
func (w *world) encrypt() *keyStore {
	keys := &keyStore{}
	w.namespace.Name, w.s.cfg.Escrow, w.s.cfg.EnsureKey = "shop", keys, keys.ensure
	w.Change(func(v *v1alpha1.Volume) { v.KeyID = "k" })
	w.kept()
	require.NoError(w.t, w.s.escrowKeys()(w.t.Context()))
	return keys
}

func TestAVolumeSurvivesTheLossOfEtcd(t *testing.T) {
	w := newWorld(t)
	w.Object.Spec.Claim, w.Object.Labels[pvc.LabelUID] = "data", "old claim"
	keys, id := w.encrypt(), w.Object.ID()

	w.Object, w.namespace.UID, keys.lost = nil, "recreated", true
	w.kept()
	require.Nil(t, w.Object)
	require.Empty(t, keys.offered, "a share leaves its disk only for an administrator")
	stranded, blocks := w.s.Stranded(&w.namespace, "data-db-0")
	require.True(t, blocks)
	require.Equal(t, volume.Stranded{Namespace: "shop", Name: "data-db-0", ID: id, Claim: "data", Size: 1 << 30}, stranded)

	w.namespace.Annotations = map[string]string{v1alpha1.AnnotationAdopt: "other," + id}
	require.ErrorContains(t, w.s.sweep(t.Context()), "start another node of the volume")
	require.NotEmpty(t, keys.offered)
	require.Nil(t, w.Object)

	keys.peerOffered = true
	require.Equal(t, []string{"disk-0"}, w.kept())
	require.Equal(t, id, w.Object.ID())
	require.NotContains(t, w.Object.Labels, pvc.LabelUID)
	require.Contains(t, w.Object.Annotations, volume.AnnotationAwaitsClaim)
	w.kept()
	_, blocks = w.s.Stranded(&w.namespace, "data-db-0")
	require.False(t, blocks)
}

func TestAnAbandonedVolumeFreesItsNameAndKeepsItsData(t *testing.T) {
	w := newWorld(t)
	w.encrypt()
	w.namespace.Annotations = map[string]string{v1alpha1.AnnotationAbandon: w.Object.ID()}
	w.Object, w.namespace.UID = nil, "recreated"
	w.kept()
	_, blocks := w.s.Stranded(&w.namespace, "data-db-0")
	require.False(t, blocks)
	require.NotEmpty(t, w.disks)
}

func TestAKeyHolderOnlyResponds(t *testing.T) {
	w := newWorld(t)
	w.Object = volumetest.Ready("db-0", "n2")
	w.Object.UID, w.Object.Status.ID = "single", "single"
	w.Object.Annotations = map[string]string{volume.AnnotationKeyHolder: "n1"}
	volume.Protect(w.Object)
	keys := w.encrypt()
	last := w.Object

	w.Object, keys.lost = nil, true
	w.namespace.Annotations = map[string]string{v1alpha1.AnnotationAbandon: "uid-db-0"} // the volume of newWorld
	w.kept()
	require.Empty(t, keys.offered)
	keys.peerOffered = true
	w.kept()
	require.False(t, keys.lost)
	require.Nil(t, w.Object, "the holder cannot know that the replica still exists")

	w.tombstones = []corev1.ConfigMap{*volume.Tombstone{Volume: last, Purge: true}.ConfigMap("")}
	w.kept()
	require.NotContains(t, w.s.Health().Volumes, "single", "a purge deletes the share")
}
