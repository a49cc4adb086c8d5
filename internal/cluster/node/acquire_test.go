package node_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node"
)

// own returns a function that gives a pod a controller reference.
func own(apiVersion, kind, name string) func(*corev1.Pod) {
	yes := true
	return func(p *corev1.Pod) {
		p.OwnerReferences = []metav1.OwnerReference{{APIVersion: apiVersion, Kind: kind, Name: name, Controller: &yes}}
		p.Labels = map[string]string{"pod-template-hash": "5d8f"}
	}
}

func (a *fakeAPI) deployment(name string, replicas int32) {
	yes := true
	a.put("/apis/apps/v1/namespaces/default/deployments/"+name, appsv1.Deployment{Spec: appsv1.DeploymentSpec{Replicas: &replicas}})
	a.put("/apis/apps/v1/namespaces/default/replicasets/"+name+"-5d8f", appsv1.ReplicaSet{
		OwnerReferences: []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "Deployment", Name: name, Controller: &yes}}})
}

// TestSlots checks that a Deployment's pods take over the volumes of deleted pods, and never get a
// new volume while an existing one is in use or on another node.
func TestSlots(t *testing.T) {
	r := newRig(t, nil)
	r.api.deployment("web", 2)
	rs := own("apps/v1", "ReplicaSet", "web-5d8f")
	first := r.api.pod("default", "web-5d8f-aaaaa", "n1", []string{"data"}, rs)
	second := r.api.pod("default", "web-5d8f-bbbbb", "n1", []string{"data"}, rs)
	surge := r.api.pod("default", "web-5d8f-ccccc", "n1", []string{"data"}, rs)
	require.NoError(t, r.publishMount(first, "data"))
	require.NoError(t, r.publishMount(second, "data"))
	require.ErrorContains(t, r.publishMount(surge, "data"), "strategy Recreate")
	require.Equal(t, first.Name, r.api.volume("default", "data-web-0").Status.OwnerPod)
	require.Equal(t, second.Name, r.api.volume("default", "data-web-1").Status.OwnerPod)
	r.eventually("the event is recorded", func() bool { return contains(r.api.reasons(surge.Name), "VolumeBusy") })

	second.Status.Phase = corev1.PodFailed // its containers have exited and will not restart
	r.api.put(podPath("default", second.Name), second)
	require.NoError(t, r.publishMount(surge, "data"))
	require.Equal(t, surge.Name, r.api.volume("default", "data-web-1").Status.OwnerPod)

	// The pod waits for a replica on another node, even though another slot has no Volume yet.
	r.api.deployment("web", 3)
	o := r.api.volume("default", "data-web-0")
	o.Status.Members = []v1alpha1.Member{{Replica: "00000000000000ab", Node: "n2", Disk: "disk-0", Role: "voter"}}
	r.api.put(volumePath("default", "data-web-0"), o)
	r.api.remove(podPath("default", first.Name))
	next := r.api.pod("default", "web-5d8f-ddddd", "n1", []string{"data"}, rs)
	require.ErrorContains(t, r.publishMount(next, "data"), "the only replica of Volume data-web-0 is on node n2, but the pod was scheduled on n1")
	r.eventually("the event is recorded", func() bool { return contains(r.api.reasons(next.Name), "VolumeElsewhere") })
	require.False(t, r.api.get(volumePath("default", "data-web-2"), &v1alpha1.VolumeObject{}))
}

// TestSlotAfterADeletedOne checks that a pod gets a free slot with data instead of recreating an
// earlier slot whose Volume was deleted.
func TestSlotAfterADeletedOne(t *testing.T) {
	r := newRig(t, nil)
	r.api.deployment("web", 2)
	rs := own("apps/v1", "ReplicaSet", "web-5d8f")
	for _, name := range []string{"web-5d8f-aaaaa", "web-5d8f-bbbbb"} {
		require.NoError(t, r.publishMount(r.api.pod("default", name, "n1", []string{"data"}, rs), "data"))
	}
	r.api.remove(podPath("default", "web-5d8f-aaaaa"))
	r.api.remove(podPath("default", "web-5d8f-bbbbb"))
	r.api.remove(volumePath("default", "data-web-0"))

	next := r.api.pod("default", "web-5d8f-ccccc", "n1", []string{"data"}, rs)
	require.NoError(t, r.publishMount(next, "data"))
	require.Equal(t, next.Name, r.api.volume("default", "data-web-1").Status.OwnerPod)
	require.False(t, r.api.get(volumePath("default", "data-web-0"), &v1alpha1.VolumeObject{}))

	last := r.api.pod("default", "web-5d8f-ddddd", "n1", []string{"data"}, rs)
	require.NoError(t, r.publishMount(last, "data"))
	require.Equal(t, last.Name, r.api.volume("default", "data-web-0").Status.OwnerPod)
}

// TestPublishWaitsForTerminatingPod checks that publish waits for the volume's previous pod to be
// deleted, because the kubelet would retry a failed call much later.
func TestPublishWaitsForTerminatingPod(t *testing.T) {
	r := newRig(t, nil)
	r.api.deployment("web", 1)
	rs := own("apps/v1", "ReplicaSet", "web-5d8f")
	old := r.api.pod("default", "web-5d8f-aaaaa", "n1", []string{"data"}, rs)
	next := r.api.pod("default", "web-5d8f-bbbbb", "n1", []string{"data"}, rs)
	require.NoError(t, r.publishMount(old, "data"))
	now := metav1.Now()
	old.DeletionTimestamp = &now
	r.api.put(podPath("default", old.Name), old)

	published := make(chan error, 1)
	waits := func() {
		before := r.api.gets(podPath("default", old.Name))
		go func() { published <- r.publishMount(next, "data") }()
		r.eventually("the plugin polls the old pod", func() bool { return r.api.gets(podPath("default", old.Name)) > before+2 })
	}
	waits()
	r.plugin.end(syscall.SIGTERM) // shutdown must not wait for the pending call
	require.Error(t, <-published)
	r.start()
	waits()
	r.api.remove(podPath("default", old.Name))
	require.NoError(t, <-published)
	require.Equal(t, next.Name, r.api.volume("default", "data-web-0").Status.OwnerPod)
}

// TestNamesOfVolumes checks the Volume name for each kind of workload.
func TestNamesOfVolumes(t *testing.T) {
	r := newRig(t, nil)
	two, yes := int32(2), true
	r.api.put("/apis/batch/v1/namespaces/default/jobs/import", batchv1.Job{Spec: batchv1.JobSpec{Parallelism: &two}})
	r.api.put("/apis/batch/v1/namespaces/default/jobs/nightly-123", batchv1.Job{
		OwnerReferences: []metav1.OwnerReference{{APIVersion: "batch/v1", Kind: "CronJob", Name: "nightly", Controller: &yes}}})
	r.api.put("/apis/apps/v1/namespaces/default/replicasets/shop-7b9c5d8f4", appsv1.ReplicaSet{
		OwnerReferences: []metav1.OwnerReference{{APIVersion: "argoproj.io/v1alpha1", Kind: "Rollout", Name: "shop", Controller: &yes}}})
	indexed := own("batch/v1", "Job", "import")
	for _, c := range []struct {
		pod    string
		change func(*corev1.Pod)
		volume string
	}{
		{"bare", nil, "data-bare"},
		{"db-0", own("apps/v1", "StatefulSet", "db"), "data-db-0"},
		{"agent-x7k2p", own("apps/v1", "DaemonSet", "agent"), "data-agent-n1"},
		{"import-x7k2p", own("batch/v1", "Job", "import"), "data-import-0"},
		{"import-1-x7k2p", func(p *corev1.Pod) {
			indexed(p)
			p.Annotations = map[string]string{"batch.kubernetes.io/job-completion-index": "1"}
		}, "data-import-1"},
		{"nightly-123-x7k2p", own("batch/v1", "Job", "nightly-123"), "data-nightly-0"},
		{"cluster-1", own("postgresql.example/v1", "Cluster", "cluster"), "data-cluster-1"},
		{"shop-7b9c5d8f4-x7k2p", own("apps/v1", "ReplicaSet", "shop-7b9c5d8f4"), "data-shop-0"},
	} {
		p := r.api.pod("default", c.pod, "n1", []string{"data"}, c.change)
		require.NoError(t, r.publishMount(p, "data"), c.pod)
		require.Equal(t, c.pod, r.api.volume("default", c.volume).Status.OwnerPod)
	}

	runner := r.api.pod("default", "ci-x7k2p", "n1", []string{"data"}, func(p *corev1.Pod) {
		own("ci.example/v1", "Runner", "ci")(p)
		p.GenerateName = "ci-"
	})
	require.ErrorContains(t, r.publishMount(runner, "data"), `"Runner/ci": gives each pod a new name`)
	r.eventually("the event is recorded", func() bool { return contains(r.api.reasons(runner.Name), "VolumeRefused") })
}

// TestVolumeElsewhere checks that a pod on a node without its volume's replica waits, and never
// gets an empty volume.
func TestVolumeElsewhere(t *testing.T) {
	r := newRig(t, nil)
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	require.NoError(t, r.publishMount(p, "data"))
	r.unpublish(p, "data")
	o := r.api.volume("default", "data-db-0")
	o.Status.AssignedNode = "n2" // the volume has no data yet, so it can still be created here
	r.api.put(volumePath("default", "data-db-0"), o)
	require.NoError(t, r.publishMount(p, "data"))
	require.Equal(t, "n1", r.api.volume("default", "data-db-0").Status.AssignedNode)
	r.unpublish(p, "data")

	o = r.api.volume("default", "data-db-0")
	o.Status.Members = []v1alpha1.Member{{Replica: "00000000000000ab", Node: "n2", Disk: "disk-0", Role: "voter"}}
	r.api.put(volumePath("default", "data-db-0"), o)
	require.ErrorContains(t, r.publishMount(p, "data"), "is on node n2")
	require.Empty(t, r.mounts())

	o = r.api.volume("default", "data-db-0")
	o.Status.Members[0].Node, o.Status.Members[0].Disk = "n1", "disk-7"
	r.api.put(volumePath("default", "data-db-0"), o)
	require.ErrorContains(t, r.publishDisks(p), "refusing to start with an empty directory")
	require.NoDirExists(t, filepath.Join(r.cfg.Root, "default/disk-7"))

	o = r.api.volume("default", "data-db-0")
	o.Status.Members[0].Disk = "../../etc" // only an administrator could write this path
	r.api.put(volumePath("default", "data-db-0"), o)
	other := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	require.ErrorContains(t, r.publishDisks(other), "invalid disk directory name")
}

// TestForceDeleted starts a pod while a force-deleted pod of the same name is still running. The
// old pod's mount is aborted, and the new pod sees everything that the old pod wrote.
func TestForceDeleted(t *testing.T) {
	r := newRig(t, nil)
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	r.publishAll(p)
	s := r.sidecar(p)
	writer := r.program(filepath.Join(r.target(p, "data"), "file"))
	next := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	r.publishAll(next)
	require.Error(t, writer.wait())
	_ = s.wait() // the sidecar exits because its mount was aborted
	r.eventually("the event is recorded", func() bool { return contains(r.api.reasons("db-0"), "VolumeFenced") })
	r.sidecar(next)
	b, err := r.read(filepath.Join(r.target(next, "data"), "file"))
	require.NoError(t, err)
	require.Contains(t, string(b), "line 9\n")
	require.Error(t, r.sidecar(p).wait(), "the old pod's sidecar cannot restart")
	r.unpublish(p, "data", "remora-disks")
	r.program(filepath.Join(r.target(next, "data"), "file2")).finish()
}

// TestUserOfASidecar covers platforms that assign each namespace its own UIDs. The sidecar's user
// must own its socket and disk directories, including directories that another user created.
func TestUserOfASidecar(t *testing.T) {
	r := newRig(t, nil)
	for i, user := range []int64{1000620000, 1000770000, node.SidecarUID} {
		p := r.api.pod("default", "db-0", "n1", []string{"data"}, func(p *corev1.Pod) {
			p.Spec.InitContainers[0].SecurityContext = &corev1.SecurityContext{RunAsUser: &user}
		})
		r.publishAll(p)
		s := r.sidecar(p)
		if i > 0 {
			b, err := r.read(filepath.Join(r.target(p, "data"), "file"+strconv.Itoa(i-1)))
			require.NoError(t, err)
			require.Contains(t, string(b), "line 9\n")
		}
		r.program(filepath.Join(r.target(p, "data"), "file"+strconv.Itoa(i))).finish()
		s.kill()
		r.unpublish(p, "data", "remora-disks")
		r.api.remove(podPath("default", "db-0"))
	}
}

// TestTwoVolumesOfAPod checks that the volumes of one pod share a disk directory.
func TestTwoVolumesOfAPod(t *testing.T) {
	r := newRig(t, nil)
	p := r.api.pod("default", "db-0", "n1", []string{"data", "logs"}, nil)
	require.NoError(t, r.publishMount(p, "data"))
	require.NoError(t, r.publishMount(p, "logs"))
	require.NoError(t, r.publishDisks(p))
	require.ElementsMatch(t, []string{"run", "disk-0"}, names(t, r.target(p, "remora-disks")))
	s := r.sidecar(p, "data", "logs")
	a := r.program(filepath.Join(r.target(p, "data"), "file"))
	b := r.program(filepath.Join(r.target(p, "logs"), "file"))
	s.kill()
	r.sidecar(p, "data", "logs")
	a.progress()
	b.progress()
	a.finish()
	b.finish()
	r.unpublish(p, "logs")
	r.program(filepath.Join(r.target(p, "data"), "file2")).finish() // the remaining volume is still served
}

// TestManyPods starts many pods at once, and checks that each gets its own disk directory.
func TestManyPods(t *testing.T) {
	r := newRig(t, nil)
	var all sync.WaitGroup
	const count = 20
	pods := make([]*corev1.Pod, count)
	for i := range pods {
		pods[i] = r.api.pod("default", "p-"+string(rune('a'+i)), "n1", []string{"data"}, nil)
		for _, v := range []string{"data", "remora-disks"} {
			require.NoError(t, os.MkdirAll(filepath.Dir(r.target(pods[i], v)), 0o755))
		}
	}
	errs := make([]error, 2*count)
	for i, p := range pods {
		all.Go(func() { errs[2*i] = r.publishMount(p, "data") })
		all.Go(func() { errs[2*i+1] = r.publishDisks(p) })
	}
	all.Wait()
	seen := map[string]bool{}
	for i, p := range pods {
		require.NoError(t, errs[2*i])
		require.NoError(t, errs[2*i+1])
		seen[r.api.volume("default", "data-"+p.Name).Status.AssignedDisk] = true
	}
	require.Len(t, seen, count)
	require.EqualValues(t, count, r.metric("remora_node_mounts"))
}

// TestConflicts covers conflicting Volume writes and temporary API server errors.
func TestConflicts(t *testing.T) {
	r := newRig(t, nil)
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	left := 3
	r.api.failing(func(method, path string) int {
		if method == http.MethodPost && strings.Contains(path, "/volumes") && left > 0 {
			left--
			return http.StatusConflict
		}
		return 0
	})
	require.NoError(t, r.publishMount(p, "data"))
	require.Equal(t, "disk-0", r.api.volume("default", "data-db-0").Status.AssignedDisk, "an unassigned directory is reused")
	r.api.failing(func(string, string) int { return http.StatusForbidden })
	other := r.api.pod("default", "db-1", "n1", []string{"data"}, nil)
	require.ErrorContains(t, r.publishMount(other, "data"), "403")
	r.api.failing(nil)
	require.NoError(t, r.publishMount(other, "data"))
	require.Equal(t, []string{"disk-0", "disk-1"}, names(t, filepath.Join(r.cfg.Root, "default")))
}

// TestEngineLocal checks that a local volume's directory outlives its pod, and is never replaced
// with an empty one.
func TestEngineLocal(t *testing.T) {
	r := newRig(t, nil)
	r.api.put("/apis/remora.dev/v1alpha1/volumeclasses/scratch", v1alpha1.VolumeClass{Spec: v1alpha1.VolumeClassSpec{Engine: v1alpha1.EngineLocal, MaxSize: "2Gi"}})
	make := func(name, class, size string) (*corev1.Pod, error) {
		attributes := map[string]string{"kind": "local", "volume": "data", "class": class, "size": size}
		p := r.api.pod("default", name, "n1", nil, func(p *corev1.Pod) {
			p.Spec.InitContainers = nil
			p.Spec.Volumes = []corev1.Volume{{Name: "data", CSI: &corev1.CSIVolumeSource{Driver: "remora.dev", VolumeAttributes: attributes}}}
		})
		return p, r.publish(p, "data", attributes)
	}
	_, err := make("greedy", "scratch", "1099511627776")
	require.ErrorContains(t, err, "outside the limits of class scratch")
	_, err = make("wrong", "default", "1073741824")
	require.ErrorContains(t, err, "class default has engine replicated")
	_, err = make("odd", "scratch", "1Gi")
	require.ErrorContains(t, err, `size "1Gi"`)

	p, err := make("p", "scratch", "1073741824")
	require.NoError(t, err)
	file := filepath.Join(r.target(p, "data"), "file")
	require.NoError(t, os.WriteFile(file, []byte("x"), 0o600))
	r.plugin.kill()
	r.start()
	require.NoError(t, r.publish(p, "data", map[string]string{"kind": "local", "volume": "data", "class": "scratch", "size": "1073741824"}))
	require.Len(t, r.mounts(), 1)
	r.unpublish(p, "data")
	require.Empty(t, r.mounts())
	r.api.remove(podPath("default", "p"))
	p, err = make("p", "scratch", "1073741824")
	require.NoError(t, err)
	_, err = os.Stat(filepath.Join(r.target(p, "data"), "file"))
	require.NoError(t, err)
	var st unix.Stat_t
	require.NoError(t, unix.Stat(r.target(p, "data"), &st))
	require.EqualValues(t, unix.S_IFDIR|0o777, st.Mode, "same permissions as an emptyDir")
	r.unpublish(p, "data")
	require.NoError(t, os.RemoveAll(filepath.Join(r.cfg.Root, "default")))
	require.ErrorContains(t, r.publish(p, "data", map[string]string{"kind": "local", "volume": "data", "class": "scratch", "size": "1073741824"}),
		"refusing to start with an empty directory")
}

func TestEngineLocalWaitsForAForceDeletedPod(t *testing.T) {
	r := newRig(t, nil)
	r.api.put("/apis/remora.dev/v1alpha1/volumeclasses/scratch", v1alpha1.VolumeClass{Spec: v1alpha1.VolumeClassSpec{Engine: v1alpha1.EngineLocal}})
	attributes := map[string]string{"kind": "local", "volume": "data", "class": "scratch", "size": "1048576"}
	create := func() *corev1.Pod {
		return r.api.pod("default", "p", "n1", nil, func(p *corev1.Pod) {
			p.Spec.InitContainers = nil
			p.Spec.Volumes = []corev1.Volume{{Name: "data", CSI: &corev1.CSIVolumeSource{Driver: "remora.dev", VolumeAttributes: attributes}}}
		})
	}
	old := create()
	require.NoError(t, r.publish(old, "data", attributes))
	r.plugin.kill()
	r.start()
	next := create()
	require.ErrorContains(t, r.publish(next, "data", attributes), "still mounted in pod p")
	require.Len(t, r.mounts(), 1)
	r.unpublish(old, "data")
	require.NoError(t, r.publish(next, "data", attributes))
	r.unpublish(next, "data")
}

func TestEngineLocalTakesFSGroupAndSize(t *testing.T) {
	r := newRig(t, nil)
	r.api.put("/apis/remora.dev/v1alpha1/volumeclasses/scratch", v1alpha1.VolumeClass{Spec: v1alpha1.VolumeClassSpec{Engine: v1alpha1.EngineLocal}})
	start := func(size string, group *int64) (*corev1.Pod, string) {
		attributes := map[string]string{"kind": "local", "volume": "data", "class": "scratch", "size": size}
		p := r.api.pod("default", "p", "n1", nil, func(p *corev1.Pod) {
			p.Spec.InitContainers, p.Spec.SecurityContext = nil, &corev1.PodSecurityContext{FSGroup: group}
			p.Spec.Volumes = []corev1.Volume{{Name: "data",
				CSI: &corev1.CSIVolumeSource{Driver: "remora.dev", VolumeAttributes: attributes}}}
		})
		require.NoError(t, r.publish(p, "data", attributes))
		return p, filepath.Join(r.target(p, "data"), "file")
	}
	p, file := start("1048576", nil)
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	r.unpublish(p, "data")
	p, file = start("2097152", new(int64(1000)))
	var st unix.Stat_t
	require.NoError(t, unix.Stat(file, &st))
	require.EqualValues(t, 1000, st.Gid)
	require.EqualValues(t, unix.S_IFREG|0o660, st.Mode)
	require.EqualValues(t, 2097152, r.api.volume("default", "data-p").Spec.Size)
	r.unpublish(p, "data")
}
