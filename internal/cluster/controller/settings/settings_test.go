package settings

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/claims"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/volume/volumetest"
	"github.com/remora-storage/remora/webhook/spec"
)

// world is a cluster in which every setting is in effect. The pod db-0 has an annotated volume of
// the class "files", and the pod web mounts the claim "www" of the class "claimed".
type world struct {
	State
	db, web   *corev1.Pod
	data, www *v1alpha1.VolumeObject
	claim     *corev1.PersistentVolumeClaim
}

func newWorld(t *testing.T) *world {
	shop := &corev1.Namespace{Labels: map[string]string{"remora.dev/injection": "enabled"}}
	w := &world{State: State{State: &claims.State{State: &rules.State{}, VolumeClasses: spec.BuiltIn(),
		DefaultClass: spec.ReplicatedClass, Namespaces: map[string]*corev1.Namespace{"shop": shop}}}}
	w.db, w.data = w.addPod("db-0", "files")
	w.db.Annotations = map[string]string{spec.KeyVolumes: "data", "data.remora.dev/size": "1Gi",
		"data.remora.dev/class": "files", spec.KeyStatus: `{"volumes":["data"]}`}
	injected, problems := spec.Parse(w.db.Annotations, w.VolumeClasses, w.DefaultClass)
	require.Empty(t, problems)
	w.db.Spec.InitContainers[0].Args = []string{"--volume=" + injected.Volumes[0].Flag()}

	w.web, w.www = w.addPod("web", "claimed")
	w.web.Spec.Containers = []corev1.Container{{VolumeMounts: []corev1.VolumeMount{{Name: "root"}}}}
	w.web.Spec.Volumes = []corev1.Volume{{Name: "root",
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "www"}}}
	w.www.Spec.Claim, w.www.Labels = "www", nil
	w.claim = &corev1.PersistentVolumeClaim{
		Namespace: "shop", Name: "www", UID: "www", Annotations: map[string]string{},
		Spec: corev1.PersistentVolumeClaimSpec{VolumeName: "pv", StorageClassName: new("fast")}}
	w.Claims = append(w.Claims, w.claim)
	w.PVs = append(w.PVs, pvc.NewPersistentVolume("pv", w.www, w.claim, corev1.PersistentVolumeReclaimDelete))
	w.StorageClasses = []*storagev1.StorageClass{{Name: "fast",
		Parameters: map[string]string{"class": "claimed"}}}
	reported := health.Replica{Settings: new(injected.Volumes[0].Settings())}
	w.Nodes = map[string]rules.Node{"n1": {Report: &health.Node{Disks: []health.Disk{{Path: "/var/lib/remora"}},
		Replicas: map[string]health.Replica{health.ReplicaKey(w.www.ID(), volumetest.Replica("n1")): reported}}}}
	return w
}

func (w *world) addPod(name, className string) (*corev1.Pod, *v1alpha1.VolumeObject) {
	class := w.VolumeClasses[spec.ReplicatedClass]
	class.Name = className
	w.VolumeClasses[className] = class
	o := volumetest.Ready(name, "n1", "n2", "n3")
	o.Spec.Class, o.Status.KeyID = className, "key"
	pod := &corev1.Pod{Namespace: "shop", Name: name, Labels: map[string]string{"app": name},
		Spec: corev1.PodSpec{InitContainers: []corev1.Container{{Name: "remora"}}}}
	pod.UID = o.UID[len("uid-"):]
	w.Pods, w.Volumes = append(w.Pods, pod), append(w.Volumes, o)
	return pod, o
}

func (w *world) addSchedule(selection v1alpha1.SnapshotSpec) *v1alpha1.SnapshotSchedule {
	o := &v1alpha1.SnapshotSchedule{Namespace: "shop", Name: "nightly"}
	o.Spec.SnapshotSpec = selection
	w.Schedules = append(w.Schedules, o)
	return o
}

// events returns each event as "OBJECT REASON: MESSAGE".
func (w *world) events(t *testing.T) (all []string) {
	w.Link()
	var checker Checker
	require.Empty(t, checker.Check(&w.State), "the first check must only remember what it finds")
	for _, a := range checker.Check(&w.State) {
		require.Equal(t, rules.Notify, a.Verb)
		require.True(t, a.Warning)
		require.Contains(t, a.Message, "; fix: ")
		all = append(all, fmt.Sprintf("%s %s: %s", a.Object.GetName(), a.Reason, a.Message))
	}
	return all
}

func class(name string, change func(*spec.Class)) func(*world) {
	return func(w *world) {
		c := w.VolumeClasses[name]
		change(&c)
		w.VolumeClasses[name] = c
	}
}

func annotate(key, value string) func(*world) {
	return func(w *world) { w.db.Annotations[key] = value }
}

func parameter(key, value string) func(*world) {
	return func(w *world) { w.StorageClasses[0].Parameters[key] = value }
}

// TestClassChangedUnderAPod changes each setting that a sidecar reads only at its start, for both ways
// to request a volume.
func TestClassChangedUnderAPod(t *testing.T) {
	memory := corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("1Gi")}
	for want, change := range map[string]func(*spec.Class){
		"durability: write .* with durability: fsync":   func(c *spec.Class) { c.SyncWrites = true },
		"directIO: serial .* with directIO: concurrent": func(c *spec.Class) { c.SerialDirectIO = true },
		"peerReads: whenBusy .* inZone":                 func(c *spec.Class) { c.BalanceReads = true },
		"remoteWrites: pipelined .* durable":            func(c *spec.Class) { c.PipelineWrites = true },
		"locality: preferred .* locality: required":     func(c *spec.Class) { c.MayBeRemote = true },
		"the bucket .* without a bucket":                func(c *spec.Class) { c.Bucket.URL = "s3://b" },
		"ship: 5s .* with ship: 0s":                     func(c *spec.Class) { c.Ship = 5 * time.Second },
		"the trace setting":                             func(c *spec.Class) { c.TracePolicy = &spec.TracePolicy{DirectoryNames: true} },
		"the memory setting in sidecar.resources":       func(c *spec.Class) { c.Resources.Requests = memory },
	} {
		for pod, className := range map[string]string{"db-0": "files", "web": "claimed"} {
			w := newWorld(t)
			class(className, change)(w)
			events := w.events(t)
			require.NotEmpty(t, events, want)
			require.Regexp(t, "^"+pod+" SettingNotApplied: "+want, events[0])
		}
	}
}

func TestSettingsThatAreNotInEffect(t *testing.T) {
	unserved := func(w *world) {
		pod := &corev1.Pod{Namespace: "shop", Name: "early",
			Annotations: map[string]string{spec.KeyVolumes: "data"}}
		require.True(t, spec.LacksSidecar(pod))
		w.Unserved = append(w.Unserved, pod)
	}
	for want, change := range map[string]func(*world){
		`^early NotInjected: .*save what the pod has written`: unserved,
		`^early NotOptedIn: .*kubectl label namespace shop`:   func(w *world) { unserved(w); w.Namespaces["shop"].Labels = nil },

		`^db-0 .* data.remora.dev/size: "2Gi"`:         annotate("data.remora.dev/size", "2Gi"),
		`^db-0 .* data.remora.dev/class: "replicated"`: annotate("data.remora.dev/class", "replicated"),
		`^db-0 .* mode or file system`:                 annotate("data.remora.dev/mode", "block"),
		`^db-0 .* data.remora.dev/from`:                annotate("data.remora.dev/from", "@latest"),
		`^db-0 .* trace setting`:                       annotate("data.remora.dev/trace", "off"),
		`^db-0 .* would be rejected: .*/size`:          class("files", func(c *spec.Class) { c.MinSize = 2 << 30 }),
		`^db-0 .* remora.dev/volumes: "data,logs"`: func(w *world) {
			w.db.Annotations[spec.KeyVolumes], w.db.Annotations["logs.remora.dev/size"] = "data,logs", "1Gi"
		},

		`^data-web .* claimed is not in effect, because it does not exist`: func(w *world) { delete(w.VolumeClasses, "claimed") },
		`^data-db-0 .* replicas: 5 .*"replicas":5`:                         class("files", func(c *spec.Class) { c.Replicas = 5 }),
		`^data-db-0 .* sealing: off`:                                       class("files", func(c *spec.Class) { c.Sealing = "off" }),
		`^data-db-0 .* diskTags: \[nvme\] .* node n1`:                      class("files", func(c *spec.Class) { c.DiskTags = []string{"nvme"} }),
		`^data-db-0 .* namespaces: \[team\]`:                               class("files", func(c *spec.Class) { c.Namespaces = []string{"team"} }),
		`^data-db-0 .* snapshots.keep: 3 .* no bucket`:                     class("files", func(c *spec.Class) { c.KeepSnapshots = 3 }),
		`^data-db-0 .* reclaim: Delete`:                                    func(w *world) { w.data.Spec.Reclaim = "Delete" },
		`^data-db-0 .* limits.iops: 9000 .* at most 500`:                   func(w *world) { w.data.Spec.Limits.IOPS, w.MaxLimits.IOPS = 9000, 500 },
		`^data-db-0 .* limits.bandwidth: 1Gi .* at most 9Mi`: func(w *world) {
			w.data.Spec.Limits.Bandwidth, w.MaxLimits.Bandwidth = "1Gi", "9Mi"
		},

		`^www .* class: files of StorageClass fast .*"class":"files"`: parameter("class", "files"),
		`^www .* mode: block .* has filesystem`:                       parameter("mode", "block"),
		`^www .* keepFor: 168h`:                                       parameter("keepFor", "168h"),
		`^www .* remora.dev/size: .* not an annotation of claims`:     func(w *world) { w.claim.Annotations["remora.dev/size"] = "1Gi" },
		`^web .* trace setting of claim www`:                          func(w *world) { w.claim.Annotations["remora.dev/trace"] = "off" },
		`^www .* reclaim: Retain .* whose policy is Delete`:           class("claimed", func(c *spec.Class) { c.Reclaim = "Retain" }),

		`^nightly .* VolumeClass claimed, which has no bucket`: func(w *world) { w.addSchedule(v1alpha1.SnapshotSpec{Claim: "www"}) },
		`^nightly .* VolumeClass claimed,`:                     func(w *world) { w.addSchedule(v1alpha1.SnapshotSpec{Volumes: []string{"root"}}) },
		`^nightly .* VolumeClass files,`: func(w *world) {
			w.addSchedule(v1alpha1.SnapshotSpec{Selector: &metav1.LabelSelector{MatchLabels: w.db.Labels}})
		},
	} {
		w := newWorld(t)
		change(w)
		events := w.events(t)
		require.Len(t, events, 1, want)
		require.Regexp(t, want, events[0])
	}
}

func TestSettingsThatNeedNoEvent(t *testing.T) {
	for name, change := range map[string]func(*world){
		"nothing has changed":         func(*world) {},
		"limits apply at once":        class("files", func(c *spec.Class) { c.Limits.IOPS = 500 }),
		"only the cluster has limits": func(w *world) { w.MaxLimits = v1alpha1.IOLimits{IOPS: 500, Bandwidth: "9Mi"} },
		"more replicas than needed":   class("files", func(c *spec.Class) { c.Replicas = 1 }),
		"a schedule of other claims":  func(w *world) { w.addSchedule(v1alpha1.SnapshotSpec{Claims: []string{"other"}}) },
		"a suspended schedule":        func(w *world) { w.addSchedule(v1alpha1.SnapshotSpec{Claim: "www"}).Spec.Suspend = true },
		"a later default class": func(w *world) {
			delete(w.db.Annotations, "data.remora.dev/class")
			w.DefaultClass = spec.DefaultClass
		},
		"a terminating pod": func(w *world) {
			class("files", func(c *spec.Class) { c.SyncWrites = true })(w)
			w.db.DeletionTimestamp = new(metav1.Now())
		},
		"a sidecar that does not report its settings": func(w *world) {
			class("claimed", func(c *spec.Class) { c.SyncWrites = true })(w)
			w.Nodes["n1"].Report.Replicas = nil
		},
	} {
		w := newWorld(t)
		change(w)
		require.Empty(t, w.events(t), name)
	}
}

func TestSettingsOfASharedVolume(t *testing.T) {
	w := newWorld(t)
	w.www.Spec.Sharing, w.www.Status.OwnerPod, w.www.Status.OwnerUID = v1alpha1.SharingCluster, "", ""
	w.www.Status.Clients = []v1alpha1.Client{volumetest.Client("web", "n2")}
	require.Empty(t, w.events(t))
	class("claimed", func(c *spec.Class) { c.SyncWrites = true })(w)
	w.addSchedule(v1alpha1.SnapshotSpec{Volumes: []string{"root"}})
	events := fmt.Sprint(w.events(t))
	require.Contains(t, events, "a keeper opened claim www with durability: fsync")
	require.Contains(t, events, "it selects volumes of VolumeClass claimed, which has no bucket")
}

func TestOneChangeOfAClassIsOneEvent(t *testing.T) {
	w := newWorld(t)
	for i := range 200 {
		w.addPod(fmt.Sprint("many-", i), "many")
	}
	class("many", func(c *spec.Class) { c.Replicas = 5 })(w)
	events := w.events(t)
	require.Len(t, events, 1)
	require.Regexp(t, `^many SettingNotApplied: .*kubectl remora class apply many`, events[0])
	drifts := Drifts(&w.State)
	require.Len(t, drifts, 200)
	require.Equal(t, Drift{Class: "many", Setting: "replicas: 5", Object: drifts[0].Object, Patch: `{"spec":{"replicas":5}}`}, drifts[0])
}

func TestAPodNamesAnotherClass(t *testing.T) {
	w := newWorld(t)
	w.Volumes[0].Spec.Class = "claimed"
	require.Regexp(t, `data-db-0 .* snapshot schedule.* class apply files`, w.events(t))
	require.JSONEq(t, `{"spec":{"class":"files"}}`, Drifts(&w.State)[0].Patch)
}
