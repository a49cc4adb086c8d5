package claims

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

func TestProvisioning(t *testing.T) {
	w := newWorld(t)
	w.StorageClasses[0].Parameters = map[string]string{"mode": "block", "fs": "xfs", "keepFor": "1h"}
	c := w.addClaim("data")
	clear(c.Annotations)
	require.Empty(t, w.settle(), "the claim waits for its first pod")
	c.Annotations[annotationProvisioner] = pvc.Driver
	require.Empty(t, w.settle(), "the namespace has no grant for block mode")
	w.allowBlock()
	require.Equal(t, []string{"create Volume", "create PV"}, w.settle())
	o := w.Volumes[0]
	require.Equal(t, v1alpha1.VolumeObjectSpec{Class: "replicated", Size: 1 << 30, Replicas: 3, KeepFor: "1h", Claim: "data", FS: "xfs"}, o.Spec)
	require.True(t, volume.Protected(o))
	require.Equal(t, "shop/pvc-uid1/uid2", w.PVs[0].Spec.CSI.VolumeHandle)
	require.Same(t, o, w.Bound["shop/data"])
}

func TestUnsupportedClaimsGetAnEvent(t *testing.T) {
	type claim = corev1.PersistentVolumeClaim
	parameter := func(key, value string) func(*world, *claim) {
		return func(w *world, _ *claim) { w.StorageClasses[0].Parameters = map[string]string{key: value} }
	}
	for want, change := range map[string]func(*world, *claim){
		`parameters.clas: "default": is an unknown parameter`: parameter("clas", "default"),
		`parameters.class: "fast"`:                            parameter("class", "fast"),
		`parameters.mode: "raw"`:                              parameter("mode", "raw"),
		`parameters.keepFor: "7d"`:                            parameter("keepFor", "7d"),
		"does not support claims":                             parameter("class", "local"),
		`mountOptions: "noatime"`:                             func(w *world, _ *claim) { w.StorageClasses[0].MountOptions = []string{"noatime"} },
		`spec.accessModes: "ReadWriteMany"`:                   func(_ *world, c *claim) { c.Spec.AccessModes[0] = corev1.ReadWriteMany },
		`"ReadOnlyMany": needs a dataSource`:                  func(_ *world, c *claim) { c.Spec.AccessModes[0] = corev1.ReadOnlyMany },
		"ReadOnlyMany alone":                                  func(_ *world, c *claim) { c.Spec.AccessModes = append(c.Spec.AccessModes, corev1.ReadOnlyMany) },
		`parameters.sharing: "zone"`:                          parameter("sharing", "zone"),
		`"prod": needs a dataSource`:                          func(_ *world, c *claim) { c.Annotations[v1alpha1.AnnotationSourceNamespace] = "prod" },
		"discarded by the API server":                         func(_ *world, c *claim) { c.Labels = map[string]string{LabelSourceDropped: ""} },
		"spec.selector":                                       func(_ *world, c *claim) { c.Spec.Selector = &metav1.LabelSelector{} },
		"spec.resources.requests.storage":                     func(_ *world, c *claim) { c.Spec.Resources.Requests = storage("100E") },
		`remora.dev/trace: "loud"`:                            func(_ *world, c *claim) { c.Annotations["remora.dev/trace"] = "loud" },
		"has no bucket to restore from":                       func(_ *world, c *claim) { c.Annotations["remora.dev/from"] = "@latest" },
		`spec.dataSource: "VolumeSnapshot/a"`: func(_ *world, c *claim) {
			c.Spec.DataSource = &corev1.TypedLocalObjectReference{Kind: "VolumeSnapshot", Name: "a"}
			c.Spec.DataSourceRef = &corev1.TypedObjectReference{Kind: "VolumeSnapshot", Name: "a"}
		},
		"kubectl label namespace shop": func(w *world, _ *claim) { clear(w.Namespaces["shop"].Labels) },
	} {
		w := newWorld(t)
		w.VolumeClasses["local"], _ = spec.NewClass("local", v1alpha1.VolumeClassSpec{Engine: v1alpha1.EngineLocal})
		change(w, w.addClaim("data"))
		require.Empty(t, w.settle(), want)
		message := w.events["ProvisioningFailed"] + w.events["NotOptedIn"]
		require.Contains(t, message, want)
		require.Contains(t, message, "fix: ", want)
	}
}

func TestABoundClaimNeverGetsANewVolume(t *testing.T) {
	w := newBoundWorld(t)
	w.Tombstones, w.Volumes = append(w.Tombstones, volume.Tombstone{Volume: w.Volumes[0]}.ConfigMap("")), nil
	require.Empty(t, w.settle())
	require.Contains(t, w.events["VolumeMissing"], "kubectl remora undelete -n shop uid2")
	w.PVs = nil
	require.Empty(t, w.settle())
}

func TestReclaimDelete(t *testing.T) {
	w := newBoundWorld(t)
	w.deleteClaims()
	require.Equal(t, []string{"delete Volume", "delete PV", "update PV"}, w.settle())
	require.Empty(t, w.PVs)
}

func TestOnlyAReleasedPVDeletesData(t *testing.T) {
	for name, change := range map[string]func(*world){
		"the claim is missing":             func(w *world) { w.Claims = nil },
		"the claim and the PV are missing": func(w *world) { w.Claims, w.PVs = nil, nil },
		"policy Retain": func(w *world) {
			w.deleteClaims()
			w.PVs[0].Spec.PersistentVolumeReclaimPolicy, w.PVs[0].DeletionTimestamp = corev1.PersistentVolumeReclaimRetain, new(metav1.Now())
		},
		"the Volume has another claim": func(w *world) { w.deleteClaims(); w.Volumes[0].Labels[pvc.LabelUID] = "another" },
		"the Volume has another ID":    func(w *world) { w.deleteClaims(); w.Volumes[0].UID = "another" },
		"a claim of another namespace": func(w *world) {
			w.deleteClaims()
			w.PVs[0].Name, w.PVs[0].Spec.ClaimRef.Namespace = "hand-written", "other"
		},
		"the Volume was undeleted": func(w *world) { w.deleteClaims(); w.Volumes[0] = volume.Undeleted(w.Volumes[0]) },
		"another PV names the Volume": func(w *world) {
			w.deleteClaims()
			other := w.PVs[0].DeepCopy()
			other.Name, other.Spec.PersistentVolumeReclaimPolicy = "other", corev1.PersistentVolumeReclaimRetain
			w.PVs = append(w.PVs, other)
		},
	} {
		w := newBoundWorld(t)
		change(w)
		w.Now = w.Now.Add(1000 * time.Hour)
		w.settle()
		require.Len(t, w.Volumes, 1, name)
	}
}

func TestTheVolumeOfAClaimThatNeverBoundIsDeleted(t *testing.T) {
	w := newWorld(t)
	w.addClaim("data")
	w.take(Decide(&w.State)[0])
	w.Claims = nil
	require.Empty(t, w.settle())
	w.Now = w.Now.Add(abandonedAfter)
	require.Equal(t, []string{"delete Volume"}, w.settle())
}

func TestAnUndeletedVolumeIsNotAbandoned(t *testing.T) {
	w := newWorld(t)
	w.addClaim("data")
	w.take(Decide(&w.State)[0])
	w.Claims, w.Volumes[0] = nil, volume.Revived(w.Volumes[0])
	w.created(w.Volumes[0])
	w.Now = w.Now.Add(1000 * time.Hour)
	require.Empty(t, w.settle())
}

func TestARetainedVolumeGoesToTheNextClaim(t *testing.T) {
	for want, deleted := range map[string]bool{"update Volume": false, "create Volume": true} {
		w := newBoundWorld(t)
		w.Volumes[0].Set(w.Volumes[0].Volume()) // records the ID, as the first mount does
		if w.deleteClaims(); deleted {
			w.Tombstones, w.Volumes = append(w.Tombstones, volume.Tombstone{Volume: w.Volumes[0]}.ConfigMap("")), nil
		}
		next := w.addClaim("next")
		w.PVs[0].Spec.ClaimRef.Name, w.PVs[0].Spec.ClaimRef.UID = next.Name, next.UID
		require.Equal(t, []string{want}, w.settle())
		require.Equal(t, "next", w.Bound["shop/next"].Spec.Claim)
	}
}

func TestAnUndeletedVolumeKnowsItsAccessMode(t *testing.T) {
	w := newBoundWorld(t)
	require.NotContains(t, w.Volumes[0].Annotations, pvc.AnnotationAccessMode)
	for _, mode := range []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOncePod, corev1.ReadWriteMany, corev1.ReadWriteOnce} {
		w.Claims[0].Spec.AccessModes = []corev1.PersistentVolumeAccessMode{mode}
		require.Equal(t, []string{"update Volume"}, w.settle())
		require.Equal(t, mode, pvc.AccessModeOf(volume.Undeleted(w.Volumes[0])))
	}
}

func TestAHandWrittenPVTakesNoVolumeAway(t *testing.T) {
	for want, namespace := range map[string]string{"belongs to claim data": "shop", "has not granted its data to namespace other": "other"} {
		w := newBoundWorld(t)
		w.Namespaces["other"] = w.Namespaces["shop"]
		thief := w.addClaim("thief")
		thief.Namespace = namespace
		w.PVs = append(w.PVs, pvc.NewPersistentVolume("thief", w.Volumes[0], thief, corev1.PersistentVolumeReclaimRetain))
		require.Empty(t, w.settle())
		require.Contains(t, w.events["VolumeRefused"], want)
	}
}

func TestAClaimGrowsOnlyAfterItsFileSystem(t *testing.T) {
	w := newBoundWorld(t)
	st := &w.Volumes[0].Status
	st.OwnerUID, st.OwnerNode, st.Members = "pod", "n1", []v1alpha1.Member{{Replica: "1", Node: "n1"}}
	w.Pods = []*corev1.Pod{{UID: "pod"}}
	report := func(size int64) {
		w.Nodes = map[string]rules.Node{"n1": {Report: &health.Node{Replicas: map[string]health.Replica{"uid2/1": {Size: size}}}}}
	}
	report(1 << 30)
	w.Claims[0].Spec.Resources.Requests = storage("2Gi")
	require.Equal(t, []string{"update_status claim", "update Volume"}, w.settle())
	require.Equal(t, "1Gi", w.Claims[0].Status.Capacity.Storage().String())
	require.Equal(t, "2Gi", w.Claims[0].Status.AllocatedResources.Storage().String(), "a quota must charge the larger Volume")
	report(2 << 30)
	require.Equal(t, []string{"update_status claim", "update PV"}, w.settle())
	require.Equal(t, "2Gi", w.PVs[0].Spec.Capacity.Storage().String())
	require.Equal(t, "2Gi", w.Claims[0].Status.AllocatedResources.Storage().String())
	require.Empty(t, w.Claims[0].Status.Conditions)

	w.Pods, w.Claims[0].Spec.Resources.Requests = nil, storage("3G")
	require.Len(t, w.settle(), 4, "a volume without a pod grows at once")
	w.Claims[0].Spec.Resources.Requests = storage("7Ei")
	require.Empty(t, w.settle())
	require.Contains(t, w.events["VolumeResizeFailed"], "exceeds the maximum")
}

func TestCapacity(t *testing.T) {
	w := newWorld(t)
	w.Budgets[rules.Guard] = &policyv1.PodDisruptionBudget{}
	require.Equal(t, []string{"create capacity"}, w.settle())
	require.Contains(t, w.Capacities[0].NodeTopology.MatchLabels, "cluster-autoscaler.kubernetes.io/template-node")
	for _, step := range []struct {
		report  *health.Node
		writes  int
		largest int64
	}{
		{&health.Node{Free: 100 << 30}, 1, spec.MaxSize}, {&health.Node{Free: 90 << 30}, 0, spec.MaxSize}, {nil, 0, spec.MaxSize},
		{&health.Node{Free: 1 << 20}, 1, 0}, {&health.Node{Free: 1 << 30}, 1, spec.MaxSize},
		{&health.Node{Free: 1 << 30, Disk: health.DiskReadOnly}, 1, 0},
	} {
		w.Nodes = map[string]rules.Node{"n1": {Object: &corev1.Node{}, Report: step.report}}
		require.Len(t, w.settle(), step.writes)
		require.Equal(t, step.largest, w.Capacities[1].MaximumVolumeSize.Value())
	}
	w.Nodes = nil
	require.Equal(t, []string{"delete capacity"}, w.settle())
}

func TestAPodWithoutASidecarIsReplacedAtALimitedRate(t *testing.T) {
	w := newWorld(t)
	addPod := func() {
		pod := &corev1.Pod{Namespace: "shop", Spec: corev1.PodSpec{
			Containers: []corev1.Container{{VolumeMounts: []corev1.VolumeMount{{}}}},
			Volumes: []corev1.Volume{{
				PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}}}}
		w.created(pod)
		w.Uninjected, w.Now = append(w.Uninjected, pod), w.Now.Add(time.Second)
	}
	addPod()
	require.Empty(t, w.settle(), "the claim may belong to another driver")
	w.addClaim("data")
	require.Contains(t, w.settle(), "delete pod")
	addPod()
	require.Empty(t, w.settle())
	w.Now = w.Now.Add(replaceAfter)
	require.Equal(t, []string{"delete pod"}, w.settle())
}

func TestRestoredClaimGetsNoEmptyVolume(t *testing.T) {
	w := newBoundWorld(t)
	w.Claims, w.PVs, w.Volumes[0].Status = nil, nil, v1alpha1.VolumeObjectStatus{}
	c := w.addClaim(w.Volumes[0].Spec.Claim)
	w.Now = w.Now.Add(time.Hour)
	w.settle()
	require.Empty(t, w.PVs, "the Volume was restored without its status")

	w.Volumes, c.Labels = nil, map[string]string{volume.LabelRestored: "r"}
	w.settle()
	require.Empty(t, w.PVs, "the claim has Velero's label")

	c.Labels = nil
	w.settle()
	require.Len(t, w.PVs, 1)
}

func TestACloneIsBoundOnlyWithItsData(t *testing.T) {
	onNode := func(node string) func(*v1alpha1.VolumeObject) {
		return func(o *v1alpha1.VolumeObject) {
			o.Status.Phase, o.Status.Members = v1alpha1.VolumeReady, []v1alpha1.Member{{Node: node, Role: v1alpha1.RoleVoter}}
			o.Status.Nodes = []string{"n1"}
		}
	}
	for name, steps := range map[string][2]func(*v1alpha1.VolumeObject){
		"bucket":                    {func(o *v1alpha1.VolumeObject) { o.Status.Source.ID = "id" }, func(o *v1alpha1.VolumeObject) { o.Spec.From = "id@1" }},
		"replica":                   {onNode("n2"), onNode("n1")},
		"selected node is replaced": {onNode("n2"), func(o *v1alpha1.VolumeObject) { o.Status.Nodes = []string{"n2"} }},
	} {
		w := newWorld(t)
		c := w.addClaim("clone")
		c.Annotations[annotationSelectedNode] = "n1"
		c.Spec.DataSource = &corev1.TypedLocalObjectReference{Kind: "PersistentVolumeClaim", Name: "data"}
		c.Spec.DataSourceRef = &corev1.TypedObjectReference{Kind: "PersistentVolumeClaim", Name: "data"}
		require.Equal(t, []string{"create Volume"}, w.settle(), name)
		steps[0](w.Volumes[0])
		require.Empty(t, w.settle(), name)
		steps[1](w.Volumes[0])
		require.Equal(t, []string{"create PV"}, w.settle(), name)
	}
}

func TestAPopulatorFillsItsClaim(t *testing.T) {
	w := newWorld(t)
	c := w.addClaim("data")
	c.Spec.DataSource = &corev1.TypedLocalObjectReference{APIGroup: new("cdi.kubevirt.io"), Kind: "VolumeImportSource", Name: "a"}
	c.Spec.DataSourceRef = &corev1.TypedObjectReference{APIGroup: c.Spec.DataSource.APIGroup, Kind: "VolumeImportSource", Name: "a"}
	require.Empty(t, w.settle())
	require.Equal(t, []string{"AwaitingPopulator"}, slices.Collect(maps.Keys(w.events)))
}

func TestAPVThatWasBoundInAnotherNamespaceIsReclaimed(t *testing.T) {
	w := newBoundWorld(t)
	w.deleteClaims()
	w.PVs[0].Spec.ClaimRef = &corev1.ObjectReference{Namespace: "other", Name: "clone", UID: "clone"}
	require.Equal(t, []string{"delete Volume", "delete PV", "update PV"}, w.settle())
}

func TestTheBetaAnnotationNamesTheClass(t *testing.T) {
	w := newWorld(t)
	c := w.addClaim("data")
	c.Spec.StorageClassName, c.Annotations[corev1.BetaStorageClassAnnotation] = nil, "remora"
	w.settle()
	require.Equal(t, "remora", w.PVs[0].Spec.StorageClassName)
}

func TestAnUndeletedVolumeReturnsToItsClaim(t *testing.T) {
	unbound := newWorld(t)
	unbound.addClaim("data")
	unbound.take(Decide(&unbound.State)[0])
	for _, w := range []*world{unbound, newBoundWorld(t)} {
		w.Volumes[0] = volume.Undeleted(w.Volumes[0])
		w.created(w.Volumes[0])
		w.settle()
		require.Equal(t, corev1.ClaimBound, w.Claims[0].Status.Phase)
		require.EqualValues(t, w.Claims[0].UID, w.Volumes[0].Labels[pvc.LabelUID])
	}
}
