package node

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/internal/datadisk"
	"github.com/remora-storage/remora/internal/cluster/node/internal/replicas"
	"github.com/remora-storage/remora/internal/cluster/node/internal/secrets"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/volume/volumetest"
	"github.com/remora-storage/remora/webhook/spec"
)

const smallSize, largeSize int64 = 1 << 30, 4 << 30

type (
	unusedByPlugin   struct{ API }
	unusedByReplicas struct{ replicas.API }
	intactDisks      struct{ replicas.Disks }
)

func (intactDisks) Replicas(replicas.Dir) ([]string, error) {
	return []string{volumetest.Replica("n1")}, nil
}

// growing is the plugin on n1, and an API server with one Volume of smallSize.
type growing struct {
	unusedByPlugin
	unusedByReplicas
	volumetest.API
	t  *testing.T
	ad *admitter
	// decide plays the controller, and returns the Volume's next size. If it is nil, the controller is down.
	decide func() int64
}

func newGrowing(t *testing.T, diskSize int64, nodes ...string) *growing {
	g := &growing{t: t}
	g.Object = volumetest.Ready("db", nodes...)
	recordRequest(g.Object, spec.Volume{Size: smallSize})
	cfg := &Config{Node: "n1", API: g, Logger: slog.New(slog.DiscardHandler)}
	data := datadisk.New(datadisk.Config{Overcommit: 1,
		Measure: func(string) (datadisk.Space, error) { return datadisk.Space{Total: diskSize, Free: diskSize}, nil }})
	service, err := replicas.Open(replicas.Config{Node: "n1", API: g, Secrets: &secrets.Inbox{}, Root: t.TempDir(),
		CacheDir: t.TempDir(), DataDisks: data, Disks: intactDisks{}, Event: func(kube.Event) {}, Logger: cfg.Logger})
	require.NoError(t, err)
	g.ad = &admitter{cfg: cfg, replicas: service, pods: &podTable{}, events: newEventRecorder(cfg, nil),
		disks: &diskDirs{cfg: cfg, data: data, replicas: service}}
	return g
}

func (*growing) Namespace(context.Context, string) (*corev1.Namespace, error) {
	return &corev1.Namespace{}, nil
}

func (*growing) Class(context.Context, string) (*v1alpha1.VolumeClass, error) {
	return nil, kube.ErrNotFound
}

func (g *growing) Volume(ctx context.Context, namespace, name string) (*v1alpha1.VolumeObject, error) {
	if g.Object.Annotations[v1alpha1.AnnotationSize] != "" && g.decide != nil {
		require.Equal(g.t, "4Gi", g.Object.Annotations[v1alpha1.AnnotationSize])
		delete(g.Object.Annotations, v1alpha1.AnnotationSize)
		g.Change(func(v *v1alpha1.Volume) { v.Size = g.decide() })
	}
	return g.API.Volume(ctx, namespace, name)
}

// start admits a pod that requests a size, and opens the volume like its sidecar. It returns the volume's size.
func (g *growing) start(uid string, size int64) int64 {
	ctx, id := g.t.Context(), podID{"shop", "db", uid}
	want := spec.Volume{Name: "data", Size: size, Class: spec.ReplicatedClass, Replicas: 3, Sealing: v1alpha1.SealingOn}
	a, err := g.ad.acquireSlot(ctx, acquirer{podID: id, pod: &corev1.Pod{}, namespace: &corev1.Namespace{}},
		&slot{name: "db", objects: []*v1alpha1.VolumeObject{g.Object.DeepCopy()}}, []spec.Volume{want})
	require.NoError(g.t, err)
	p := &pod{id: id}
	p.admission.Store(a)
	sidecar := g.ad.replicas.PodHandler(p.replicationPod(), nil)
	v, err := sidecar.Get(ctx, "data-db")
	require.NoError(g.t, err)
	v.Size = max(v.Size, size)
	v, err = sidecar.Update(ctx, v)
	require.NoError(g.t, err)
	require.Equal(g.t, v.Size, g.Object.Spec.Size)
	require.Equal(g.t, v.Size, a.Volumes[0].Size)
	require.Equal(g.t, v.Size, spec.RequestedSize(g.Object))
	return v.Size
}

// warning returns the message of the next event.
func (g *growing) warning() string {
	require.NotEmpty(g.t, g.ad.events.queue)
	return (<-g.ad.events.queue).Message
}

func TestASidecarOpensAVolumeWhoseGrowthWasDeclined(t *testing.T) {
	g := newGrowing(t, 2<<30, "n1")
	require.Equal(t, smallSize, g.start("second", largeSize))
	require.Contains(t, g.warning(), "raise the Helm value overcommit")
}

func TestTheControllerDecidesOnGrowthOnOtherNodes(t *testing.T) {
	g := newGrowing(t, 1<<40, "n1", "n2", "n3")
	g.decide = func() int64 { return smallSize }
	require.Equal(t, smallSize, g.start("second", largeSize))
	require.Contains(t, g.warning(), "raise the Helm value overcommit")
	require.Equal(t, smallSize, g.start("third", smallSize), "this is not a shrink")

	g.decide = func() int64 { return largeSize }
	require.Equal(t, largeSize, g.start("fourth", largeSize))
	require.Empty(t, g.ad.events.queue)
}

func TestGrowthWithoutAController(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, began := newGrowing(t, 1<<40, "n1", "n2", "n3"), time.Now()
		require.Equal(t, smallSize, g.start("second", largeSize))
		require.Less(t, time.Since(began), predecessorTimeout/2)
		require.Contains(t, g.warning(), "remora-controller")
		require.Equal(t, "4Gi", g.Object.Annotations[v1alpha1.AnnotationSize], "the volume grows later")

		g = newGrowing(t, 1<<40, "n1")
		require.Equal(t, largeSize, g.start("second", largeSize), "the node knows the only disk")
	})
}
