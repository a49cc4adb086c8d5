package datasource

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

func TestACopyWhoseListingWasInterruptedIsDeleted(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	prod := get(w, "", "prod", &corev1.Namespace{})
	prod.Annotations = map[string]string{v1alpha1.AnnotationCloneTo: "staging"}
	w.save(prod)
	o := w.addVolume("staging")
	r := NewVolumes(w.Config)
	require.NoError(t, r.resolve(ctx, o.DeepCopy()))
	// The controller stops after it has pinned the copy, and before it lists the group.
	in := w.Inventory("staging", "")
	inv, err := in.Read(ctx)
	require.NoError(t, err)
	require.NoError(t, in.Bucket.Delete(ctx, "inventory/staging"))
	require.NoError(t, in.Register(ctx, inv.Volumes[0], ""))

	require.NoError(t, w.Live.Delete(ctx, o))
	require.NoError(t, r.deleteCopy(ctx, o))
	require.Zero(t, w.packs("staging"))
}

func TestAnUnfinishedCopyKeepsItsKeyWithoutItsSecret(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	r, in, h := NewVolumes(w.Config), w.Inventory("staging", ""), copyOf(w.addVolume("staging"))
	first, err := r.keysOfCopy(ctx, in, h)
	require.NoError(t, err)
	require.NoError(t, in.Register(ctx, inventory.Volume{Name: h.Name, ID: pack.Volume(h.Name), KeyID: first.ID()}, ""))
	secret := get(w, v1alpha1.KeysNamespace, volume.KeySecret(h.Name), &corev1.Secret{})
	require.NoError(t, w.Live.Delete(ctx, secret))

	errNoRecoveryKey := errors.New("no recovery key")
	in.Key = func(context.Context, inventory.Volume, [][]byte) ([]byte, error) { return nil, errNoRecoveryKey }
	_, err = r.keysOfCopy(ctx, in, h)
	require.ErrorIs(t, err, errNoRecoveryKey)
	require.Empty(t, get(w, secret.Namespace, secret.Name, &corev1.Secret{}).Name)

	in.Key = func(context.Context, inventory.Volume, [][]byte) ([]byte, error) { return w.Keys.Read(ctx, secret) }
	recovered, err := r.keysOfCopy(ctx, in, h)
	require.NoError(t, err)
	require.Equal(t, first.ID(), recovered.ID())
}

// An inventory follows its class to another bucket, even between the steps of one operation.
func TestAGroupIsNotListedInAnotherBucket(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	require.NoError(t, NewVolumes(w.Config).resolve(ctx, w.addVolume("prod")))
	in := w.Inventory("prod", "")
	before, err := in.Read(ctx)
	require.NoError(t, err)
	g, key := before.Groups[0], in.Key
	g.Name = "another"
	in.Key = func(ctx context.Context, v inventory.Volume, wrapped [][]byte) ([]byte, error) {
		require.NoError(t, in.Bucket.Delete(ctx, "inventory/prod"))
		return key(ctx, v, wrapped)
	}
	require.ErrorIs(t, in.Add(ctx, g), catalogue.ErrNoSnapshot)
	after, err := in.Read(ctx)
	require.NoError(t, err)
	require.Empty(t, after.Groups)
}

func TestAnOutdatedVolumeRequestsNoSnapshot(t *testing.T) {
	w := newWorld(t)
	o := w.addVolume("prod")
	o.Status.Source = v1alpha1.SourceStatus{Kind: v1alpha1.SourceClaim, Namespace: "prod", Name: "data", Class: "backed"}
	w.save(o)
	cached := o.DeepCopy()
	o.Status.Source = v1alpha1.SourceStatus{}
	w.save(o)

	require.NoError(t, NewVolumes(w.Config).resolve(t.Context(), cached))
	require.Empty(t, get(w, "prod", temporarySnapshot(cached).Name, &v1alpha1.Snapshot{}).Name, "nothing would delete it")
}

func TestASnapshotThatIsImportedDuringItsDeletionIsDeleted(t *testing.T) {
	w := newWorld(t)
	cfg := w.Config
	cfg.Inventory = func(namespace, class string) *inventory.Client {
		w.create(&v1alpha1.Snapshot{Namespace: "prod", Name: "imported"})
		return w.Inventory(namespace, class)
	}
	require.NoError(t, cfg.deleteSnapshot(t.Context(), pvc.SnapshotHandle{Namespace: "prod", Class: "backed", Name: "imported"}))
	require.Empty(t, get(w, "prod", "imported", &v1alpha1.Snapshot{}).Name)
}

// doctor ignores such an event after ten minutes.
func TestALastingFailureIsReportedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events := ""
		r := NewVolumes(Config{Record: func(_ context.Context, _ rules.Object, e rules.Event) { events += e.Message }})
		for range 3 {
			r.warn(t.Context(), &v1alpha1.VolumeObject{}, "ProvisioningFailed", errors.New("in use"))
			time.Sleep(9 * time.Minute)
		}
		require.Equal(t, 3, strings.Count(events, "in use"))
	})
}
