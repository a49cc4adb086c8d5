package standby_test

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/standby"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/bucketrepair"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
)

// withSites runs a test on the simulation's sites, without faults. The first one is active.
func withSites(t *testing.T, test func(t *testing.T, w *world, east, west *cluster)) {
	withSimulatedTime(t, func(t *testing.T) {
		w := newWorld(t, 1, map[string]int{})
		for _, c := range w.sites {
			c.skew = 0
			defer c.closeReplica()
		}
		w.sites[0].createVolume()
		w.settle()
		test(t, w, w.sites[0], w.sites[1])
	})
}

func TestARebuiltCatalogFencesEverySite(t *testing.T) {
	withSites(t, func(t *testing.T, w *world, east, west *cluster) {
		ctx := t.Context()
		require.NoError(t, east.bucket.Delete(ctx, pack.Volume(volumeID).Catalogue()))
		_, err := bucketrepair.Run(ctx, bucketrepair.Config{Source: west.catalog(w.keys()), Tenant: "shop", Name: "data"})
		require.NoError(t, err)
		for _, c := range w.sites {
			require.ErrorIs(t, c.catalog(w.keys()).CheckSite(ctx), catalogue.ErrSiteUnknown)
			c.reconcile()
		}
		require.Equal(t, v1alpha1.SiteActive, east.role())
		require.Contains(t, east.object.Status.Standby.Message, "promote --force")

		west.request(volume.Promote, time.Time{})
		west.reconcile()
		require.Contains(t, west.object.Status.Standby.Refusal, "the catalog was rebuilt")
		east.request(volume.ForcePromote, time.Time{})
		require.NoError(t, east.catalog(w.keys()).CheckSite(ctx))
		east.stopPod()
		w.recover()
	})
}

func TestTheLagGrowsWithoutTheBucket(t *testing.T) {
	withSites(t, func(t *testing.T, _ *world, _, west *cluster) {
		metrics, registry := &standby.Metrics{}, prometheus.NewPedanticRegistry()
		registry.MustRegister(metrics)
		lag := func() float64 {
			west.reconcile()
			metrics.State.Store(&rules.State{Volumes: []*v1alpha1.VolumeObject{west.object}})
			families, err := registry.Gather()
			require.NoError(t, err)
			require.Equal(t, "remora_standby_lag_seconds", families[0].GetName())
			return families[0].Metric[0].Gauge.GetValue()
		}
		before := lag()
		require.Less(t, before, 120.0)
		west.cutOff = true
		time.Sleep(time.Hour)
		require.InDelta(t, before+3600, lag(), 1)
		require.NotEmpty(t, west.object.Status.Standby.Message)
	})
}

func TestADemotionKeepsAReplicaThatIsNotReportedYet(t *testing.T) {
	withSites(t, func(t *testing.T, w *world, east, _ *cluster) {
		state, replica := east.state(), east.object.Status.Members[0].Replica
		clear(state.Nodes["n1"].Report.Replicas)
		east.controller.State = func() *rules.State { return state }
		east.stopPod()
		east.request(volume.Demote, time.Time{})
		w.settle()
		require.Equal(t, replica, east.object.Status.Standby.Keeper.SeedReplica)
	})
}
