package node

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/internal/datadisk"
	"github.com/remora-storage/remora/internal/cluster/node/internal/replicas"
	"github.com/remora-storage/remora/internal/cluster/node/internal/secrets"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume/volumetest"
	"github.com/remora-storage/remora/webhook/spec"
)

// oneVolume is an API that supports only updates of one Volume.
type oneVolume struct {
	API
	store volumetest.API
}

func (a *oneVolume) UpdateVolume(ctx context.Context, o *v1alpha1.VolumeObject) (*v1alpha1.VolumeObject, error) {
	return a.store.UpdateVolume(ctx, o)
}

// sharedAdmitter admits pods on n4 to a shared volume.
type sharedAdmitter struct {
	*admitter
	t     *testing.T
	store *volumetest.API
}

func newSharedAdmitter(t *testing.T, clients ...v1alpha1.Client) sharedAdmitter {
	service, err := replicas.Open(replicas.Config{Node: "n4", Secrets: &secrets.Inbox{}, Root: t.TempDir(), CacheDir: t.TempDir(),
		DataDisks: datadisk.New(datadisk.Config{Measure: func(string) (datadisk.Space, error) { return datadisk.Space{}, nil }}),
		Event:     func(kube.Event) {}, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	api := &oneVolume{store: volumetest.API{Object: volumetest.Shared(clients...)}}
	return sharedAdmitter{&admitter{cfg: &Config{Node: "n4", API: api}, replicas: service}, t, &api.store}
}

func (a sharedAdmitter) admitPod(name string, pod *corev1.Pod) (admitted, error) {
	v, err := spec.ParseVolumeFlag("name=of-" + name + ",size=1073741824,class=replicated,replicas=3,sealing=on,trace=every")
	require.NoError(a.t, err)
	return a.admitClient(a.t.Context(), podID{"shop", name, name}, pod, boundClaim{}, a.store.Object.DeepCopy(), v)
}

func TestAdmitClient(t *testing.T) {
	a := newSharedAdmitter(t)
	v, err := a.admitPod("a", &corev1.Pod{})
	require.NoError(t, err)
	require.True(t, v.diskless())
	require.Equal(t, []v1alpha1.Client{volumetest.Client("a", "n4")}, a.store.Object.Status.Clients)
	settings := a.store.Object.Status.OwnerSettings
	_, err = podsocket.ParseOwnerSettings(settings)
	require.NoError(t, err)

	_, err = a.admitPod("a", &corev1.Pod{})
	require.NoError(t, err)
	require.Equal(t, 1, a.store.Writes, "a repeated admission changes nothing")

	_, err = a.admitPod("b", &corev1.Pod{})
	require.NoError(t, err)
	require.Equal(t, settings, a.store.Object.Status.OwnerSettings, "other settings would restart the owner")

	_, err = a.admitPod("ended", &corev1.Pod{Status: corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{
		{State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{}}}}}})
	require.Equal(t, codes.FailedPrecondition, status.Code(err))
	require.Len(t, a.store.Object.Status.Clients, 2)
}

func TestClientLimit(t *testing.T) {
	var clients []v1alpha1.Client
	for i := range v1alpha1.MaxClients - 1 {
		clients = append(clients, volumetest.Client(fmt.Sprint("web-", i), "n1"))
	}
	a := newSharedAdmitter(t, clients...)
	for range 2 { // a listed client is admitted again at the limit
		_, err := a.admitPod("last", &corev1.Pod{})
		require.NoError(t, err)
	}
	_, err := a.admitPod("extra", &corev1.Pod{})
	require.ErrorContains(t, err, "128 pods, which is the limit")
	require.Len(t, a.store.Object.Status.Clients, v1alpha1.MaxClients)
}

func TestTheReplicaOfASharedVolumeIsNotDeletedUnderItsClients(t *testing.T) {
	d := &replicaDeleter{cfg: &Config{}}
	why, err := d.inUse(t.Context(), nil, []deleteRequest{{volume: volumetest.Shared(volumetest.Client("a", "n4"))}})
	require.NoError(t, err)
	require.Equal(t, "pod a still uses Volume data-www", why)
}

// noPods is an API that counts the requests for pods, and finds none.
type noPods struct {
	API
	requests atomic.Int32
}

func (a *noPods) Pod(context.Context, string, string) (*corev1.Pod, error) {
	a.requests.Add(1)
	return nil, kube.ErrNotFound
}

func TestOnlyAnAdmittedPodIsReadmittedAndNotTooOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api, p := &noPods{}, &pod{id: podID{"shop", "a", "a"}}
		p.admission.Store(&admission{Volumes: []admitted{{Name: "www", Claim: admittedClaim{Remote: true}}}})
		n := &node{ctx: t.Context(), cfg: Config{API: api, Logger: slog.New(slog.DiscardHandler)},
			pods: &podTable{byUID: map[string]*pod{"a": p}}}
		n.admitter = &admitter{cfg: &n.cfg}
		attempts := func(uid, volume string) int32 {
			n.readmitClient(uid, volume)
			synctest.Wait()
			return api.requests.Swap(0)
		}
		require.Zero(t, attempts("b", "www"))
		require.Zero(t, attempts("a", "another"))
		require.NotZero(t, attempts("a", "www"))
		require.Zero(t, attempts("a", "www"))
		time.Sleep(readmitEvery)
		require.NotZero(t, attempts("a", "www"))
		time.Sleep(readmitEvery)
		p.ending = true
		require.Zero(t, attempts("a", "www"))
	})
}
