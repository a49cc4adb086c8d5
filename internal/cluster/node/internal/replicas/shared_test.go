package replicas

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/volume/volumetest"
)

// share makes the world's volume a shared one with the given clients.
func (w *world) share(clients ...v1alpha1.Client) {
	w.Change(func(v *v1alpha1.Volume) { v.Shared, v.OwnerPod, v.OwnerUID, v.Clients = true, "", "", clients })
	w.kept()
}

var remotePod = Pod{Namespace: "shop", Name: "web", UID: "web", Shared: []string{"data-db-0"}}

func TestOnlyAKeeperOfTheTenantServesASharedVolume(t *testing.T) {
	w := newWorld(t)
	w.share(volumetest.Client("web", "n1"))
	_, by, err := w.s.keeperHandler(podsocket.Keeper{Tenant: "shop"}).read(t.Context(), "data-db-0")
	require.NoError(t, err)
	require.True(t, by.Owner)

	foreign := remotePod
	foreign.Namespace = "other"
	for name, h := range map[string]*Handler{
		"a client":                   w.s.PodHandler(remotePod, nil),
		"a pod of another tenant":    w.s.PodHandler(foreign, nil),
		"a keeper of another tenant": w.s.keeperHandler(podsocket.Keeper{Tenant: "other"}),
	} {
		_, err := h.Get(t.Context(), "data-db-0")
		require.ErrorIs(t, err, podsocket.ErrRefused, name)
		_, err = h.Key(t.Context(), "data-db-0")
		require.ErrorIs(t, err, podsocket.ErrRefused, name)
	}
}

func TestAClientThatTheVolumeLacksIsReadmitted(t *testing.T) {
	w := newWorld(t)
	var readmitted []string
	w.s.cfg.Readmit = func(pod, volume string) { readmitted = append(readmitted, pod+" "+volume) }
	watch := func() {
		_, err := w.s.PodHandler(remotePod, nil).Watch(t.Context(), "")
		require.NoError(t, err)
	}
	w.share(volumetest.Client("web", "n1"))
	watch()
	require.Empty(t, readmitted)
	w.share()
	watch()
	require.Contains(t, readmitted, "web data-db-0")
}

func TestAClientReportsTheUsageOfItsRemoteMounts(t *testing.T) {
	w := newWorld(t)
	w.share(volumetest.Client("web", "n1"))
	report := health.Process{Remote: map[string]health.Usage{"data-db-0": {Bytes: 7}}}
	w.s.PodHandler(Pod{Namespace: "shop", Name: "other", UID: "other"}, nil).Report(report)
	require.Zero(t, w.s.Usage(pvc.Handle{Namespace: "shop", ID: w.Object.ID()}))
	w.s.PodHandler(remotePod, nil).Report(report)
	require.EqualValues(t, 7, w.s.Usage(pvc.Handle{Namespace: "shop", ID: w.Object.ID()}).Bytes)
}
