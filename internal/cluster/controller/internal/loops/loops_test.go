package loops

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"testing"
	"testing/synctest"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/keyrotation"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/volume/volumetest"
)

type location struct{ namespace, class string }

func (l location) Tenant() string { return l.namespace }

func TestBlockedNamespaceLeavesWorkersForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set, states := &Set{Logger: slog.New(slog.DiscardHandler)}, make(chan *rules.State)
		wanted, served := map[location]bool{}, make(chan location, 1)
		for i := range 2 * FewWorkers {
			wanted[location{"blocked", fmt.Sprint(i)}] = true
		}
		trigger := NewTrigger(set, func(*rules.State) map[location]bool { return maps.Clone(wanted) })
		trigger.Poll("import", FewWorkers, 0, func(ctx context.Context, at location) error {
			if at.namespace == "blocked" {
				<-ctx.Done()
			} else {
				served <- at
			}
			return nil
		})
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		running.Go(func() { assert.NoError(t, set.Run(t.Context(), states)) })
		states <- &rules.State{}
		synctest.Wait()
		wanted[location{"shop", "backed"}] = true
		states <- &rules.State{}
		synctest.Wait()
		require.Len(t, served, 1)
	})
}

// objectsOfShop is a cache in which every content and tombstone belongs to the namespace shop.
type objectsOfShop struct{ cache.Cache }

func (objectsOfShop) Get(_ context.Context, _ client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	switch o := into.(type) {
	case *snapv1.VolumeSnapshotContent:
		o.Spec.VolumeSnapshotRef.Namespace = "shop"
	case *corev1.ConfigMap:
		*o = *(&volume.Tombstone{Volume: volumetest.Ready("db-0", "n1")}).ConfigMap("")
	}
	return nil
}

func TestEveryTaskCountsForItsTenant(t *testing.T) {
	r := &Set{Cached: objectsOfShop{}}
	at, object := location{"shop", "backed"}, client.ObjectKey{Namespace: "shop", Name: "db"}
	for _, key := range []any{at, keyrotation.Rotation{Namespace: "shop"}, pvc.Handle{Namespace: "shop"}, object, reconcile.Request{NamespacedName: object},
		reconcile.Request{Name: "content"}, client.ObjectKey{Namespace: v1alpha1.KeysNamespace, Name: "tombstone"}} {
		require.Equal(t, "shop", r.tenantOf(t.Context(), key), "%#v", key)
	}
}
