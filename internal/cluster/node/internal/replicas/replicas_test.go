package replicas

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/internal/datadisk"
	"github.com/remora-storage/remora/internal/cluster/node/internal/fairshare"
	"github.com/remora-storage/remora/internal/cluster/node/internal/shares"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/volumetest"
)

type unused struct{ API }

// world fakes everything that the Service of node n1 depends on.
type world struct {
	unused
	volumetest.API
	t          *testing.T
	s          *Service
	pods       []Pod
	fenced     []string
	limits     []int64
	disks      map[string][]string
	empty      []string // the replicas that have never been opened
	tombstones []corev1.ConfigMap
	namespace  corev1.Namespace
	read       kube.ReadFunc
	keys       keyStore
	proposed   bool // the node has proposed a Volume
}

func (w *world) Admitted() []Pod                            { return w.pods }
func (w *world) Fence(pod string, _ *v1alpha1.VolumeObject) { w.fenced = append(w.fenced, pod) }
func (w *world) Create(datadisk.Request) (string, error)    { return "disk-7", nil }
func (w *world) Replicas(d Dir) ([]string, error)           { return w.disks[d.Name], nil }
func (w *world) HandToKeeper(Dir, int64) error              { return nil }
func (w *world) Limit(_ Dir, bytes int64) error             { w.limits = append(w.limits, bytes); return nil }
func (w *world) Remove(d Dir) error                         { delete(w.disks, d.Name); return nil }

func (w *world) Files(_ Dir, replica string) ([]string, error) {
	if slices.Contains(w.empty, replica) {
		return []string{"superblock", "session", "retired"}, nil
	}
	return []string{"superblock", "arena", "meta"}, nil
}

func (w *world) Namespace(context.Context, string) (*corev1.Namespace, error) {
	return &w.namespace, nil
}

func (w *world) ConfigMaps(context.Context, string, string) ([]corev1.ConfigMap, error) {
	return w.tombstones, nil
}

var here = volumetest.Replica("n1")

func newWorld(t *testing.T) *world {
	w := &world{t: t, disks: map[string][]string{"disk-0": {here}}}
	w.Object, w.namespace.UID = volumetest.Ready("db-0", "n1", "n2", "n3"), "shop"
	w.Object.Status.Grants.Nodes, w.keys.w = volume.Named(w.Object), w
	var err error
	w.s, err = Open(Config{Secrets: &w.keys, CachedKey: func(v1alpha1.Volume) []byte { return nil },
		Node: "n1", Namespace: "remora-system", Root: t.TempDir(), CacheDir: t.TempDir(),
		Read: func(ctx context.Context, path string, into any) (bool, error) { return w.read(ctx, path, into) },
		API:  w, Pods: w, Disks: w, Event: func(kube.Event) {},
		DataDisks: datadisk.New(datadisk.Config{Measure: func(string) (datadisk.Space, error) { return datadisk.Space{}, nil }}),
		KeepFree:  func() int64 { return 0 }, BackgroundRate: 400 << 20, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	w.kept()
	return w
}

// kept runs one sweep and assignment, and returns the directories that are assigned to the tenant's
// keeper.
func (w *world) kept() (disks []string) {
	require.NoError(w.t, w.s.ledger.Refresh(w.t.Context(), "shop", "data-db-0"))
	require.NoError(w.t, w.s.sweep(w.t.Context()))
	if w.Object != nil && w.Object.Status.ProposedBy == "n1" { // the controller accepts it
		w.Object.Status.ProposedBy, w.proposed = "", true
		require.NoError(w.t, w.s.ledger.Refresh(w.t.Context(), "shop", "data-db-0"))
	}
	w.s.assign()
	view, err := w.s.keeperHandler(podsocket.Keeper{Tenant: "shop"}).Watch(w.t.Context(), "")
	require.NoError(w.t, err)
	for _, v := range view.Volumes {
		disks = append(disks, v.Disks()...)
	}
	return disks
}

var owner = Pod{Namespace: "shop", Name: "db-0", UID: "db-0", Volumes: map[string]PodVolume{"data-db-0": {Disk: "disk-0"}}}

func TestADirectoryHasOneServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		require.Equal(t, []string{"disk-0"}, w.kept())
		w.pods = []Pod{owner}
		require.Empty(t, w.kept(), "the keeper must not serve a pod's directory")
		_, err := w.s.keeperHandler(podsocket.Keeper{Tenant: "shop"}).Key(t.Context(), "data-db-0")
		require.ErrorIs(t, err, podsocket.ErrRefused)
		w.pods = nil
		require.Empty(t, w.kept(), "the directory stays reserved for the next pod")
		time.Sleep(PodGrace)
		require.NotEmpty(t, w.kept())

		w.pods = []Pod{owner}
		require.Empty(t, w.kept())
		w.Change(func(v *v1alpha1.Volume) {
			volume.Acquire(v, volume.Owner{Pod: "db-0", UID: "next", Node: "n2"}, "disk-0", nil)
		})
		require.NotEmpty(t, w.kept(), "no reservation when the next pod is on another node")
		require.Equal(t, []string{"db-0"}, w.fenced)
		_, err = w.s.PodHandler(owner, nil).Get(t.Context(), "data-db-0")
		require.ErrorIs(t, err, podsocket.ErrRefused)
	})
}

func TestAnEmptyDiskIsNoReplica(t *testing.T) {
	w := newWorld(t)
	clear(w.disks)
	require.Empty(t, w.kept())
	require.Equal(t, status.Missing, w.s.Health().Replicas["uid-db-0/"+here].State)
	w.Change(func(v *v1alpha1.Volume) { v.MarkLost(here) })
	require.Equal(t, []string{"disk-7"}, w.kept())
}

func TestGarbageIsDeletedByReplicaID(t *testing.T) {
	w := newWorld(t)
	w.Change(func(v *v1alpha1.Volume) { v.Members, v.Nodes, v.AssignedNode = v.Members[1:], v.Nodes[1:], "n2" })
	require.Empty(t, w.kept())
	require.NotEmpty(t, w.disks, "the garbage is not due for deletion yet")
	w.Object.Status.Garbage[0].Due = true
	w.Change(func(*v1alpha1.Volume) {})
	w.disks["disk-0"] = []string{here, volumetest.Replica("n8")}
	w.kept()
	require.NotEmpty(t, w.disks, "another replica is in the directory")
	w.disks["disk-0"] = []string{here}
	w.kept()
	require.Empty(t, w.disks)
	require.Empty(t, w.Object.Status.Garbage)
	require.Empty(t, w.s.ledger.All())
}

func TestAReplicaThatNeverJoinedDoesNotBlockADeletion(t *testing.T) {
	w, other := newWorld(t), volumetest.Replica("n8")
	w.Change(func(v *v1alpha1.Volume) { v.Members, v.Nodes, v.AssignedNode = v.Members[1:], v.Nodes[1:], "n2" })
	w.disks["disk-0"], w.empty = []string{here, other}, []string{other}
	st := &w.Object.Status
	st.Garbage[0].Due = true
	st.Garbage = append(st.Garbage, v1alpha1.Garbage{Replica: other, Node: "n1", Disk: "disk-0"})
	w.Change(func(*v1alpha1.Volume) {})
	w.kept()
	require.NotEmpty(t, w.disks, "a listed replica without a store may be a witness")
	w.Object.Status.Garbage = w.Object.Status.Garbage[:1]
	w.Change(func(*v1alpha1.Volume) {})
	w.kept()
	require.Empty(t, w.disks)
}

func TestOnlyATombstoneDeletes(t *testing.T) {
	w := newWorld(t)
	bury := func(o *v1alpha1.VolumeObject, purge bool) {
		w.Object, w.tombstones = nil, []corev1.ConfigMap{*volume.Tombstone{Volume: o, Purge: purge}.ConfigMap("")}
	}
	first := w.Object
	w.Object = nil
	require.NotEmpty(t, w.kept())
	require.Equal(t, first.ID(), w.Object.ID(), "an object without a tombstone is recreated")

	// An etcd backup may contain a tombstone from before the volume was recreated.
	bury(first, true)
	require.NotEmpty(t, w.kept())

	w.Object, w.namespace.UID = nil, "another tenant's"
	w.kept()
	require.Nil(t, w.Object)
	w.namespace.Annotations = map[string]string{v1alpha1.AnnotationAdopt: first.Name}
	w.kept()
	last := w.Object
	require.NotNil(t, last)

	bury(last, false)
	require.Empty(t, w.kept())
	require.NotEmpty(t, w.disks)
	bury(last, true)
	w.kept()
	require.Empty(t, w.disks)
	require.Empty(t, w.s.Health().Volumes)
}

// TestAClientDoesNotRecreateAPurgedVolume has a node that was down for as long as the tombstone existed.
func TestAClientDoesNotRecreateAPurgedVolume(t *testing.T) {
	w := newWorld(t)
	w.Change(func(v *v1alpha1.Volume) {
		volume.AcquireRemotely(v, volume.Owner{Pod: "db-0", UID: "db-0", Node: "n1"}, "{}")
		v.Members, v.Nodes, v.OwnerNode = v.Members[1:], v.Nodes[1:], "n2"
	})
	w.Object.Status.Garbage = nil
	w.kept()
	w.Object = nil
	w.kept()
	require.Nil(t, w.Object)

	require.NoError(t, w.s.Revive(t.Context(), "shop", "data-db-0"))
	require.NotNil(t, w.Object, "without proof of a deletion, a pod must not get an empty volume")
}

func TestPodReportsOnlyItsOwnReplicas(t *testing.T) {
	w := newWorld(t)
	says := func(id string) health.Replica {
		return health.Replica{Volume: "data-db-0", ID: id, Error: "/var/lib/remora/shop"}
	}
	w.s.PodHandler(owner, nil).Report(health.Process{
		Replicas: []health.Replica{says(here), says(volumetest.Replica("n8"))}, Silent: map[string]time.Duration{"n2": time.Hour}})
	require.Equal(t, map[string]health.Replica{"uid-db-0/" + here: {Hosted: status.Hosted{Volume: "uid-db-0", ID: here, Disk: "disk-0"}}}, w.s.Health().Replicas)
	require.Empty(t, w.s.Health().Silent)
}

func TestPodReportsOnlyItsOwnBlockages(t *testing.T) {
	w := newWorld(t)
	claimed := health.Blocked{Volume: "data-db-0", Pod: "other", Unreachable: []string{"n2", "n9"}, CutOff: []string{"n2"}}
	links := []health.FailedLink{{Node: "n2"}, {Node: "n2"}, {Node: "n9"}}
	w.s.PodHandler(owner, nil).Report(health.Process{Blocked: []health.Blocked{claimed, claimed, {Volume: "other"}},
		Replicas: []health.Replica{{Volume: "data-db-0", ID: here, Obstacles: &health.Obstacles{Links: links}}}})
	require.Equal(t, []health.Blocked{{Volume: "uid-db-0", Pod: owner.UID, Unreachable: []string{"n2"}, CutOff: []string{}}}, w.s.Health().Blocked)
	require.Equal(t, links[:1], w.s.Health().Replicas["uid-db-0/"+here].Obstacles.Links)
}

func TestMissingKeyBlocksEmptyReplacement(t *testing.T) {
	w := newWorld(t)
	w.Object.Status.NamespaceUID = "" // older versions did not set this field
	w.Change(func(v *v1alpha1.Volume) { v.KeyID = "k" })
	w.kept()
	w.Object, w.keys.lost = nil, true
	err := w.s.Revive(t.Context(), "shop", "data-db-0")
	require.ErrorContains(t, err, "restore the Secret volume-uid-db-0")
	require.NotErrorIs(t, err, kube.ErrNotFound)
	w.namespace.Annotations = map[string]string{v1alpha1.AnnotationAbandon: "uid-db-0"}
	require.NoError(t, w.s.Revive(t.Context(), "shop", "data-db-0"))
	require.Nil(t, w.Object)
}

func TestAPodsQuotaFollowsItsVolume(t *testing.T) {
	w := newWorld(t)
	w.pods = []Pod{{Namespace: "shop", UID: "db-0", Volumes: map[string]PodVolume{"data-db-0": {Disk: "disk-0", Size: 1 << 30}}},
		{Namespace: "shop", UID: "guest", Volumes: map[string]PodVolume{"data-db-0": {Disk: "disk-0", Size: 2 << 30, Guest: true}}}}
	w.kept()
	w.Change(func(v *v1alpha1.Volume) { v.Size = 2 << 30 })
	w.kept()
	w.kept()
	require.Equal(t, []int64{2 << 30}, w.limits)
	require.Empty(t, w.fenced)
}

func TestADisksLimitsReachTheKeeper(t *testing.T) {
	w := newWorld(t)
	for _, limit := range []shares.Limit{{Smooth: true}, {Rate: 20 << 20}} {
		w.s.shares.Set("", fairshare.Limits{ByTenant: map[string]shares.Limit{"shop": limit}, Background: 1})
		view, err := w.s.keeperHandler(podsocket.Keeper{Tenant: "shop"}).Watch(t.Context(), "")
		require.NoError(t, err)
		require.Equal(t, limit, shares.Limit{Rate: view.Volumes[0].Share, Smooth: view.Volumes[0].Smooth})
	}
}
