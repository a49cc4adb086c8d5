package node_test

import (
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/webhook/spec"
)

// replacing makes a pod look as if its volume "data" had been injected in place of a PVC.
func replacing(claim string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.Annotations = map[string]string{"data.remora.dev/replaces": "claim", spec.KeyStatus: `{"volumes":["data"],` +
			`"replaced":{"data":{"persistentVolumeClaim":{"claimName":"` + claim + `"}}}}`}
	}
}

func (r *rig) changeVolume(name string, change func(*v1alpha1.VolumeObject)) {
	o := r.api.volume("default", name)
	change(&o)
	r.api.put(volumePath("default", name), o)
}

func served(o *v1alpha1.VolumeObject) { o.Status.Phase = v1alpha1.VolumeReady }

func TestAClaimGetsOneVolume(t *testing.T) {
	r := newRig(t, nil)
	start := func(name, claim string) error {
		return r.publishMount(r.api.pod("default", name, "n1", []string{"data"}, replacing(claim)), "data")
	}
	const taken = `claim "one" is already replaced by Volume data-first of Pod/first`
	require.NoError(t, start("first", "one"))
	require.ErrorContains(t, start("second", "one"), taken, "while the first pod is starting")
	require.NoError(t, start("third", "other"))

	r.changeVolume("data-first", func(o *v1alpha1.VolumeObject) { served(o); o.Annotations = nil })
	require.ErrorContains(t, start("second", "one"), taken, "an earlier release started the first pod")
	require.NoError(t, start("first", "one"))
	r.api.remove(podPath("default", "first"))
	require.ErrorContains(t, start("second", "one"), taken, "after the first pod was deleted")
	require.False(t, r.api.get(volumePath("default", "data-second"), &v1alpha1.VolumeObject{}))

	r.changeVolume("data-third", served)
	require.NoError(t, start("third", "one"), "a Volume that has data keeps working")
}

func TestTwoPodsForAClaimAtOnce(t *testing.T) {
	r := newRig(t, nil)
	rival := r.api.pod("default", "rival", "n2", []string{"data"}, replacing("one"))
	r.api.mu.Lock()
	// Simulate another node creating its Volume just before this node does.
	r.api.fail = func(method, path string) int {
		if method == http.MethodPost && strings.HasSuffix(path, "/volumes") {
			r.api.store(path+"/data-rival", map[string]any{
				"metadata": map[string]any{"name": "data-rival", "namespace": "default", "annotations": map[string]any{
					spec.AnnotationReplacesClaim: "one", spec.AnnotationRequestedSize: "1"}},
				"status": map[string]any{"ownerPod": rival.Name, "ownerUID": string(rival.UID)}})
		}
		return 0
	}
	r.api.mu.Unlock()
	pod := r.api.pod("default", "late", "n1", []string{"data"}, replacing("one"))
	for range 2 {
		require.ErrorContains(t, r.publishMount(pod, "data"), "already replaced by Volume data-rival")
	}
	r.api.remove(podPath("default", rival.Name))
	require.NoError(t, r.publishMount(pod, "data"), "the other pod never wrote anything")
}

func TestNextPodTakesARaisedSize(t *testing.T) {
	r := newRig(t, nil)
	start := func(size string) (*corev1.Pod, error) {
		p := r.api.pod("default", "db", "n1", []string{"data"}, func(p *corev1.Pod) {
			args := p.Spec.InitContainers[0].Args
			args[len(args)-1] = strings.Replace(args[len(args)-1], "1073741824", size, 1)
		})
		return p, r.publishMount(p, "data")
	}
	_, err := start("1073741824")
	require.NoError(t, err)
	r.changeVolume("data-db", func(o *v1alpha1.VolumeObject) { o.Spec.Size = 3 << 30 })
	p, err := start("1073741824")
	require.NoError(t, err)
	require.True(t, r.stateContains(p, "3221225472"), "the quota and a block volume's disk get this size")
	require.EqualValues(t, 3<<30, r.api.volume("default", "data-db").Spec.Size)

	_, err = start("536870912")
	require.ErrorContains(t, err, "a volume cannot shrink; allowed: 1Gi or more")
}

func TestAReservedClassGrowsNoVolumeOfAnotherNamespace(t *testing.T) {
	r, gold := newRig(t, nil), v1alpha1.VolumeClassSpec{Replicas: new(1), Namespaces: []string{"shop"}}
	r.api.put("/apis/remora.dev/v1alpha1/volumeclasses/gold", v1alpha1.VolumeClass{Spec: gold})
	require.NoError(t, r.publishMount(r.api.pod("default", "db", "n1", []string{"data"}, nil), "data"))
	p := r.api.pod("default", "db", "n1", []string{"data"}, func(p *corev1.Pod) {
		args := p.Spec.InitContainers[0].Args
		args[len(args)-1] = strings.NewReplacer("class=default", "class=gold", "1073741824", "2147483648").Replace(args[len(args)-1])
	})
	require.Equal(t, codes.PermissionDenied, status.Code(r.publishMount(p, "data")))
}

func TestPodOfAnotherClassIsReported(t *testing.T) {
	r := newRig(t, nil)
	require.NoError(t, r.publishMount(r.api.pod("default", "db", "n1", []string{"data"}, nil), "data"))
	p := r.api.pod("default", "db", "n1", []string{"data"}, func(p *corev1.Pod) {
		args := p.Spec.InitContainers[0].Args
		args[len(args)-1] = strings.Replace(args[len(args)-1], "class=default", "class=gold", 1)
	})
	require.NoError(t, r.publishMount(p, "data"))
	r.eventually("the event is recorded", func() bool { return contains(r.api.reasons("db"), "VolumeClassDiffers") })
}

func TestPodKeepsItsSizeIfTheDiskCannotPromiseMore(t *testing.T) {
	const was, tooLarge = 1 << 30, 16 << 40
	r := newRig(t, func(cfg *node.Config) { cfg.Overcommit = 1 })
	start := func(size int64) *corev1.Pod {
		p := r.api.pod("default", "db", "n1", []string{"data"}, func(p *corev1.Pod) {
			args := p.Spec.InitContainers[0].Args
			args[len(args)-1] = strings.Replace(args[len(args)-1], strconv.Itoa(was), strconv.FormatInt(size, 10), 1)
		})
		r.publishAll(p)
		return p
	}
	start(was)
	api := podsocket.Client{Socket: r.socket(start(tooLarge))}
	r.eventually("the event is recorded", func() bool { return contains(r.api.reasons("db"), "NoSuitableDisk") })
	v, err := api.Get(t.Context(), "data-db")
	require.NoError(t, err)
	v.Size = tooLarge
	v, err = api.Update(t.Context(), v)
	require.NoError(t, err)
	require.EqualValues(t, was, v.Size)
	start(was) // not a shrink
}
