package waiting

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/claims"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/volume/volumetest"
	"github.com/remora-storage/remora/webhook/spec"
)

// world is a healthy cluster of three nodes with the namespace "shop".
type world struct{ Objects }

func newWorld() *world {
	w := &world{Objects{CSINodes: map[string]*storagev1.CSINode{}, Keys: map[string]bool{}, State: &claims.State{
		State:        &rules.State{Now: time.Unix(1e9, 0), Nodes: map[string]rules.Node{}},
		OwnNamespace: "remora-system", VolumeClasses: spec.BuiltIn(), DefaultClass: spec.ReplicatedClass,
		Namespaces: map[string]*corev1.Namespace{"shop": {ObjectMeta: metav1.ObjectMeta{Name: "shop",
			Labels: map[string]string{"remora.dev/injection": "enabled"}}}},
		StorageClasses: []*storagev1.StorageClass{{Name: "remora", Provisioner: pvc.Driver}},
	}}}
	for _, node := range []string{"n1", "n2", "n3"} {
		w.Nodes[node] = rules.Node{Object: &corev1.Node{}, Report: &health.Node{Keeper: true, Replicas: map[string]health.Replica{}}}
		w.CSINodes[node] = &storagev1.CSINode{Spec: storagev1.CSINodeSpec{
			Drivers: []storagev1.CSINodeDriver{{Name: spec.Domain}, {Name: pvc.Driver}}}}
		for _, name := range []string{"remora-node", "remora-keeper", "remora-controller", "remora-webhook", rules.Guard} {
			pod := &corev1.Pod{Namespace: w.OwnNamespace, Name: name + "-" + node,
				Labels: map[string]string{labelName: name}, Spec: corev1.PodSpec{NodeName: node}}
			w.OwnPods = append(w.OwnPods, running(pod))
		}
	}
	return w
}

func (w *world) ago(d time.Duration) *metav1.Time { return new(metav1.NewTime(w.Now.Add(-d))) }

// meta returns the metadata of an object in "shop" that is a minute old.
func (w *world) meta(name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(name), CreationTimestamp: *w.ago(time.Minute),
		Annotations: map[string]string{}}
}

func running(pod *corev1.Pod) *corev1.Pod {
	pod.Status.Phase = corev1.PodRunning
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
	return pod
}

// pod adds a pending pod on n1 with the annotated volume "data".
func (w *world) pod(name string) *corev1.Pod {
	const flag = "--volume=name=data,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every"
	pod := &corev1.Pod{ObjectMeta: w.meta(name), Status: corev1.PodStatus{Phase: corev1.PodPending}, Spec: corev1.PodSpec{
		NodeName: "n1", InitContainers: []corev1.Container{{Name: "remora", Args: []string{flag}}},
		Volumes: []corev1.Volume{{Name: "remora-disks", CSI: &corev1.CSIVolumeSource{Driver: spec.Domain}}}}}
	pod.Annotations[spec.KeyStatus] = `{"volumes":["data"]}`
	w.Pods = append(w.Pods, pod)
	return sidecar(pod, waitingFor("PodInitializing"))
}

// claimPod adds a pending pod on n1 that mounts a claim.
func (w *world) claimPod(name, claim string) *corev1.Pod {
	pod := w.pod(name)
	pod.Annotations[spec.KeyStatus], pod.Spec.InitContainers[0].Args = "{}", nil
	pod.Spec.Containers = []corev1.Container{{VolumeMounts: []corev1.VolumeMount{{Name: "data"}}}}
	pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: "data",
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim}})
	return pod
}

func waitingFor(what string) corev1.ContainerStatus {
	return corev1.ContainerStatus{State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: what}}}
}

func starting() corev1.ContainerStatus {
	return corev1.ContainerStatus{State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}}
}

func sidecar(pod *corev1.Pod, s corev1.ContainerStatus) *corev1.Pod {
	s.Name, s.Image = "remora", "remora:1"
	pod.Status.InitContainerStatuses = []corev1.ContainerStatus{s}
	return pod
}

func unscheduled(pod *corev1.Pod, message string) *corev1.Pod {
	pod.Spec.NodeName = ""
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodScheduled, Reason: corev1.PodReasonUnschedulable, Message: message}}
	return pod
}

// volume adds the Volume data-POD, which that pod owns, with a replica in sync on each node.
func (w *world) volume(pod string, nodes ...string) *v1alpha1.VolumeObject {
	o := volumetest.Ready(pod, nodes...)
	o.Status.KeyID, w.Keys[volume.KeySecret(o.ID())] = "key", true
	o.Finalizers = []string{v1alpha1.FinalizerData}
	for _, node := range nodes {
		w.Nodes[node].Report.Replicas[health.ReplicaKey(o.ID(), volumetest.Replica(node))] =
			health.Replica{State: status.InSync}
	}
	w.Volumes = append(w.Volumes, o)
	return o
}

// claim adds the claim "www", which is due for provisioning.
func (w *world) claim() *corev1.PersistentVolumeClaim {
	c := &corev1.PersistentVolumeClaim{ObjectMeta: w.meta("www"), Spec: corev1.PersistentVolumeClaimSpec{
		StorageClassName: new("remora"), Resources: corev1.VolumeResourceRequirements{Requests: pvc.Storage(1 << 30)}}}
	c.Annotations[annotationProvisioner] = pvc.Driver
	w.Claims = append(w.Claims, c)
	return c
}

// boundClaim adds the claim "www", whose Volume was last used by the pod "old".
func (w *world) boundClaim() (*corev1.PersistentVolumeClaim, *v1alpha1.VolumeObject) {
	c, o := w.claim(), w.volume("old", "n1", "n2", "n3")
	c.Spec.VolumeName, o.Spec.Claim, o.Labels[pvc.LabelUID] = "pv", c.Name, string(c.UID)
	w.PVs = append(w.PVs, pvc.NewPersistentVolume("pv", o, c, corev1.PersistentVolumeReclaimDelete))
	return c, o
}

// clone adds the claim "www" with a Volume that waits for the claim "origin" of a namespace.
func (w *world) clone(namespace string) *v1alpha1.VolumeObject {
	c := w.claim()
	o := volume.NewObject("shop", "pvc-www", spec.ReplicatedClass, 1<<30, 3)
	o.UID, o.Spec.Claim = "clone", c.Name
	o.Status.Source = v1alpha1.SourceStatus{Kind: v1alpha1.SourceClaim, Namespace: namespace, Name: "origin"}
	w.Volumes = append(w.Volumes, o)
	return o
}

// warn adds a warning of Remora about an object.
func (w *world) warn(o metav1.Object, name, message string) *corev1.Event {
	e := &corev1.Event{Namespace: o.GetNamespace(),
		Reason: name, Message: message, LastTimestamp: *w.ago(time.Second), Source: corev1.EventSource{Component: "remora-node"},
		InvolvedObject: corev1.ObjectReference{Namespace: o.GetNamespace(), Name: o.GetName(), UID: o.GetUID()}}
	w.Warnings = append(w.Warnings, e)
	return e
}

// rejected adds the StatefulSet "db", which lacks a pod because its creation failed.
func (w *world) rejected(message string) *corev1.Event {
	e := w.warn(new(w.meta("db")), "FailedCreate", "create Pod db-0 in StatefulSet db failed error: "+message)
	e.InvolvedObject.APIVersion, e.InvolvedObject.Kind = "apps/v1", "StatefulSet"
	w.MissingPods = map[types.UID]int32{"db": 1}
	return e
}

func (w *world) down(nodes ...string) {
	for _, name := range nodes {
		w.Nodes[name] = rules.Node{Object: &corev1.Node{Spec: corev1.NodeSpec{Taints: []corev1.Taint{{Key: corev1.TaintNodeUnreachable}}}}}
	}
}

// remove removes Remora's pods with a name label.
func (w *world) remove(name string) {
	w.OwnPods = slices.DeleteFunc(w.OwnPods, func(pod *corev1.Pod) bool { return pod.Labels[labelName] == name })
}

func (w *world) ownPod(name string) *corev1.Pod {
	return w.OwnPods[slices.IndexFunc(w.OwnPods, func(pod *corev1.Pod) bool { return pod.Name == name })]
}

func (w *world) complete() *Objects {
	w.Unready = slices.DeleteFunc(slices.Concat(w.Pods, w.OwnPods), func(pod *corev1.Pod) bool { return !MayWait(pod) })
	w.BuildIndex()
	w.Link()
	return &w.Objects
}

// scenario changes a healthy cluster. want has a pattern for each finding, as "LEVEL ABOUT: TEXT; fix: FIX".
type scenario struct {
	name   string
	change func(*world)
	want   []string
}

func when(name string, change func(*world), want ...string) scenario {
	return scenario{name, change, want}
}

func check(t *testing.T, scenarios ...scenario) {
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			w := newWorld()
			s.change(w)
			findings := Diagnose(w.complete())
			require.Len(t, findings, len(s.want))
			for i, f := range findings {
				require.NotEmpty(t, f.Fix)
				require.Regexp(t, "^"+s.want[i], fmt.Sprintf("%s %s: %s; fix: %s", f.Level, f.About, f.Text, f.Fix))
			}
		})
	}
}
