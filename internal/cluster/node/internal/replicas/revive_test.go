package replicas

import (
	"context"
	"crypto/x509"
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/cluster/node/internal/secrets"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/volume/volumetest"
)

// keyStore implements Secrets for one key. It delivers the Secrets that the world has.
type keyStore struct {
	w           *world
	lost        bool
	peerOffered bool
	offered     string            // the share that this node has offered
	version     volumekey.Version // of the key service's key
}

func (k *keyStore) EscrowVersion(context.Context) (volumekey.Version, error) { return k.version, nil }
func (*keyStore) IsController(c *x509.Certificate) bool                      { return c.Subject.CommonName == "controller" }
func (k *keyStore) Lost(v1alpha1.Volume) bool                                { return k.lost }

func (k *keyStore) Escrow(_ context.Context, v v1alpha1.Volume) (volumekey.Escrow, error) {
	if k.version != "" { // like a node that does not get the key
		return volumekey.Escrow{}, nil
	}
	return volumekey.Escrow{KeyID: v.KeyID, Share: hex.EncodeToString(volumekey.Split(make([]byte, 32), "n1"))}, nil
}

func (k *keyStore) Restore(_ context.Context, _ v1alpha1.Volume, _ []byte, e volumekey.Escrow) (bool, error) {
	if k.lost = k.lost && !k.peerOffered; k.lost {
		k.offered = e.Share
		return false, kube.ErrNotFound
	}
	return false, nil
}

func (*keyStore) SourceKey(context.Context, string, string, podsocket.Source) ([]byte, error) {
	return []byte("the key"), nil
}

func (k *keyStore) Credentials(ctx context.Context, name string) (map[string][]byte, error) {
	var secret corev1.Secret
	_, err := k.w.read(ctx, name, &secret)
	if name == "withheld" {
		return nil, secrets.ErrNotDelivered
	}
	return secret.Data, err
}

// encrypt gives the volume a key, and lets the node keep its share.
func (w *world) encrypt() *keyStore {
	w.namespace.Name = "shop"
	w.Change(func(v *v1alpha1.Volume) { v.KeyID = "k" })
	w.kept()
	require.NoError(w.t, w.s.escrowKeys()(w.t.Context()))
	return &w.keys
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
	require.True(t, w.proposed)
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

func TestAKeyHolderOnlyOffersItsShare(t *testing.T) {
	w := newWorld(t)
	w.Object = volumetest.Ready("db-0", "n2")
	w.Object.UID, w.Object.Status.ID = "single", "single"
	w.Object.Annotations = map[string]string{volume.AnnotationKeyHolder: "n1"}
	volume.Protect(w.Object)
	keys := w.encrypt()
	last := w.Object

	w.Object, keys.lost = nil, true
	w.namespace.Annotations = map[string]string{v1alpha1.AnnotationAbandon: "uid-db-0"} // the volume of newWorld
	_ = w.s.sweep(t.Context())                                                          // fails while the key is lost
	keys.peerOffered = true
	w.kept()
	require.False(t, keys.lost)
	require.Nil(t, w.Object, "the holder cannot know that the replica still exists")

	w.tombstones = []corev1.ConfigMap{*volume.Tombstone{Volume: last, Purge: true}.ConfigMap("")}
	w.kept()
	require.NotContains(t, w.s.Health().Volumes, "single", "a purge deletes the share")
}
