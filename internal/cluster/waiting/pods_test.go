package waiting

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/report"
	"github.com/remora-storage/remora/webhook/spec"
)

func TestPendingClaims(t *testing.T) {
	const pending = "stops pod shop/web: cannot start: claim www is Pending: "
	scenarios := []scenario{
		when("no StorageClass", func(w *world) { w.claim(); w.StorageClasses = nil }, pending+"StorageClass remora does not exist"),
		when("no VolumeClass", func(w *world) { w.claim(); w.DefaultClass = "fast" }, pending+"VolumeClass fast does not exist; fix: create"),
		when("invalid VolumeClass", func(w *world) {
			w.claim()
			w.DefaultClass, w.InvalidClasses = "fast", map[string]error{"fast": errors.New("spec.replicas: is even; fix: use 3")}
		}, pending+"VolumeClass fast is invalid: spec.replicas: is even; the message suggests: use 3; fix: kubectl edit volumeclass fast$"),
		when("restricted VolumeClass", func(w *world) { w.claim(); restrict(w) }, pending+".*not available in namespace shop.*suggests: choose another"),
		when("unsupported", func(w *world) { w.claim().Spec.Selector = &metav1.LabelSelector{} }, pending+".*spec.selector.*suggests: recreate"),
		when("not opted in", func(w *world) { w.claim(); w.Namespaces["shop"].Labels = nil }, pending+".*suggests: kubectl label namespace shop.*fix: kubectl label"),
		when("budget of the namespace", func(w *world) {
			w.claim()
			w.Namespaces["shop"].Annotations = map[string]string{v1alpha1.AnnotationBudget: "1Mi"}
		}, pending+".*budget"),
		when("default budget", func(w *world) { w.warn(w.claim(), "BudgetExceeded", "too large; fix: ask") }, pending+"too large; the message suggests: ask; fix: .*BudgetExceeded"),
		when("no controller", func(w *world) { w.claim(); w.remove("remora-controller") }, pending+"Remora's controller is not running"),
		when("no grant", func(w *world) { w.clone("prod") }, pending+".*has not granted.*suggests: add shop.*fix: get a grant"),
		when("no source", func(w *world) { w.clone("shop") }, pending+"its dataSource PersistentVolumeClaim shop/origin does not exist"),
		when("source is copied", func(w *world) { w.clone("shop").Status.Source.Volume = "v" }, "warns pod shop/web: .*still being copied"),
		when("copy is lost", func(w *world) {
			o := w.clone("shop")
			o.Status.Source.Volume, o.Status.Phase, o.Status.Grouped = "v", v1alpha1.VolumeReady, true
			o.Status.Members = []v1alpha1.Member{{Node: "n9", Role: v1alpha1.RoleLeaving}}
		}, pending+"Volume pvc-www has no quorum: the replica on n9 is on a node that was deleted"),
		when("copy fails", func(w *world) {
			o := w.clone("shop")
			o.Status.Source.Volume = "v"
			w.warn(o, "CloneFailed", "node n1 cannot copy")
		}, pending+"node n1 cannot copy; fix: correct the error"),
		when("unknown", func(w *world) { w.claim().CreationTimestamp = *w.ago(time.Hour) }, "warns pod shop/web: .*no cause is recorded.*describe pvc www"),
	}
	for i, s := range scenarios {
		scenarios[i].change = func(w *world) { s.change(w); unscheduled(w.claimPod("web", "www"), "") }
	}
	check(t, scenarios...)
	check(t, when("no pod yet", func(w *world) { w.claim(); w.DefaultClass = "fast" }, "warns claim shop/www: is Pending: VolumeClass fast"))
}

func restrict(w *world) {
	class := w.VolumeClasses[spec.ReplicatedClass]
	class.Namespaces = []string{"team"}
	w.VolumeClasses[class.Name] = class
}

func TestPodsWithBoundClaims(t *testing.T) {
	const web = "stops pod shop/web: cannot start: "
	uninjected := func(w *world) *corev1.Pod {
		w.boundClaim()
		pod := w.claimPod("web", "www")
		pod.Annotations, pod.Status.InitContainerStatuses = nil, nil
		return pod
	}
	check(t,
		when("class deleted", func(w *world) { _, o := w.boundClaim(); o.Spec.Class = "fast"; w.claimPod("web", "www") },
			web+"claim www: VolumeClass fast does not exist", "warns class fast: the next pods of 1 volume"),
		when("Volume deleted", func(w *world) { w.boundClaim(); w.Volumes = nil; w.claimPod("web", "www") }, web+".*suggests: kubectl remora undelete -n shop.*fix: recover"),
		when("older than the label", func(w *world) { uninjected(w) }, web+"it has no sidecar .* older than"),
		when("opted out", func(w *world) { uninjected(w).Labels = map[string]string{spec.KeyInject: "false"} }, web+".*opted out"),
		when("not opted in", func(w *world) { uninjected(w); w.Namespaces["shop"].Labels = nil }, web+".*fix: kubectl label namespace shop"),
		when("in use on another node", func(w *world) {
			w.boundClaim()
			running(w.claimPod("old", "www"))
			w.claimPod("web", "www").Spec.NodeName = "n2"
		}, web+"claim www is in use by pod old on node n1; fix: run this pod on node n1"),
		when("ReadWriteOncePod", func(w *world) {
			c, _ := w.boundClaim()
			c.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOncePod}
			running(w.claimPod("old", "www")).DeletionTimestamp = w.ago(0)
			unscheduled(w.claimPod("web", "www"), "")
		}, "warns pod shop/web: .*in use by the terminating pod old"),
	)
}

func TestUnschedulablePods(t *testing.T) {
	const db = "stops pod shop/db: cannot start: "
	pinned := func(w *world) {
		w.volume("db", "n1").Status.OwnerUID = "earlier"
		unscheduled(w.pod("db"), "1 Insufficient cpu. preemption: no").Annotations[spec.KeyStatus] = `{"volumes":["data"],"nodes":["n1"]}`
	}
	check(t,
		when("node is down", func(w *world) { pinned(w); w.down("n1") }, db+"it must run on node n1, which has the only replica of Volume data-db, but n1 is not ready; fix: bring"),
		when("node is cordoned", func(w *world) { pinned(w); w.Nodes["n1"].Object.Spec.Unschedulable = true }, db+".*fix: kubectl uncordon n1"),
		when("node is deleted", func(w *world) { pinned(w); delete(w.Nodes, "n1") }, db+".*n1 was deleted; fix: join n1"),
		when("node is full", pinned, db+`.*does not fit there \(1 Insufficient cpu.\)`),
		when("avoided node", func(w *world) {
			unscheduled(w.pod("db"), "").Annotations[spec.KeyStatus] = `{"volumes":["data"],"avoided":["n1"]}`
		}, db+"it avoids n1"),
		when("evacuation", func(w *world) { unscheduled(w.pod("db"), "untolerated taint {remora.dev/evacuate: }") }, db+".*--cancel"),
		when("no disk", func(w *world) {
			w.claim().Annotations = nil
			unscheduled(w.claimPod("db", "www"), "3 node(s) did not have enough free storage")
		}, db+"no node .* suitable disk for claim www"),
	)
}

func TestPodsOnNodes(t *testing.T) {
	const db = "stops pod shop/db: cannot start: "
	admitted := func(w *world) (*corev1.Pod, *v1alpha1.VolumeObject) {
		return w.pod("db"), w.volume("db", "n1", "n2", "n3")
	}
	unopened := func(w *world) *corev1.Pod {
		pod, _ := admitted(w)
		clear(w.Nodes["n1"].Report.Replicas)
		return pod
	}
	successor := func(w *world, nodes ...string) *v1alpha1.VolumeObject {
		w.pod("db")
		o := w.volume("db", nodes...)
		o.Status.OwnerUID = "earlier"
		return o
	}
	crashed := func(why string) corev1.ContainerStatus {
		s := waitingFor("CrashLoopBackOff")
		s.RestartCount, s.LastTerminationState.Terminated = 3, &corev1.ContainerStateTerminated{Reason: why, ExitCode: 2}
		return s
	}
	check(t,
		when("no plugin", func(w *world) { w.pod("db"); w.remove("remora-node") }, db+"node n1 runs no node plugin"),
		when("plugin is down", func(w *world) { w.pod("db"); w.ownPod("remora-node-n1").Status.Conditions = nil }, db+".*on n1 is not ready.*spec.nodeName=n1"),
		when("plugin is not registered", func(w *world) { w.pod("db"); delete(w.CSINodes, "n1") }, db+".*not registered.*kubeletDir"),
		when("label removed", func(w *world) { w.pod("db"); w.Namespaces["shop"].Labels = nil }, db+".*fix: kubectl label namespace shop"),
		when("class deleted", func(w *world) { w.pod("db"); delete(w.VolumeClasses, "replicated") }, db+"VolumeClass replicated does not exist"),
		when("class restricted", func(w *world) { w.pod("db"); restrict(w) }, db+"volume data: .*not available in namespace shop"),
		when("refused", func(w *world) { w.warn(w.pod("db"), "NoSuitableDisk", "no disk; fix: request less") }, db+"no disk; the message suggests: request less; fix: .*NoSuitableDisk"),
		when("busy slot", func(w *world) { w.warn(w.pod("db"), "VolumeBusy", "in use by pod a") }, db+"in use by pod a; fix: stop the other pod"),
		when("write-back", func(w *world) { w.warn(w.pod("db"), "VolumeWritingBack", "node n2 is writing") }, db+"node n2 is writing; fix: wait, and check"),
		when("being deleted", func(w *world) { successor(w, "n1").DeletionTimestamp = w.ago(0) }, db+"Volume data-db is being deleted; fix: to keep the data"),
		when("replica deleted", func(w *world) { successor(w, "n1").Status.Phase = v1alpha1.VolumeDeleted }, db+".*deleted on request"),
		when("replica elsewhere", func(w *world) { successor(w, "n2") }, db+".*only replica of Volume data-db is on node n2"),
		when("owner scheduled again", func(w *world) { w.pod("db"); w.volume("db", "n2") }, db+".*only replica of Volume data-db is on node n2"),
		when("no key", func(w *world) { admitted(w); clear(w.Keys) }, db+"the encryption key .*fix: restore the Secret"),
		when("key service", func(w *world) { w.warn(unopened(w), "KeyUnavailable", "sealed") }, db+"sealed; fix: restore access"),
		when("blocked port", func(w *world) { p, _ := admitted(w); w.warn(p, "PeersUnreachable", "") }, db+".*NetworkPolicy"),
		when("own replica lost", func(w *world) { _, o := admitted(w); o.Status.Members[0].Lost = true; w.down("n2") },
			db+"Volume data-db has no quorum: .*declared lost.*fix: bring node n2 back"),
		when("no quorum", func(w *world) { admitted(w); w.down("n2", "n3") }, db+"Volume data-db has no quorum: .*fix: bring node n2 back; bring node n3 back"),
		when("new volume without a controller", func(w *world) {
			_, o := admitted(w)
			o.Status.Phase = v1alpha1.VolumePending
			w.remove("remora-controller")
		}, db+"the new Volume data-db has no replicas yet"),
		when("new volume without a keeper", func(w *world) {
			_, o := admitted(w)
			o.Status.Phase, w.Nodes["n3"].Report.Keeper = v1alpha1.VolumeBootstrapping, false
		}, db+".*waits for a replica on node n3"),
		when("new volume with a missing replica", func(w *world) {
			_, o := admitted(w)
			o.Status.Phase = v1alpha1.VolumeBootstrapping
			w.Nodes["n3"].Report.Replicas[health.ReplicaKey(o.ID(), o.Status.Members[2].Replica)] =
				health.Replica{State: report.Missing}
		}, db+"the new Volume data-db: the replica on n3 is missing"),
		when("new volume whose pod's learner is missing", func(w *world) {
			_, o := admitted(w)
			o.Status.Phase, o.Status.Members[0].Role = v1alpha1.VolumeBootstrapping, v1alpha1.RoleLearner
			w.Nodes["n1"].Report.Replicas[health.ReplicaKey(o.ID(), o.Status.Members[0].Replica)] =
				health.Replica{State: report.Missing}
		}, db+"the new Volume data-db: the replica on n1 is missing"),
		when("guest of an owner that fails", func(w *world) {
			_, o := w.boundClaim()
			o.Status.Guests = []v1alpha1.Guest{{Pod: "web", UID: "web"}}
			clear(w.Nodes["n1"].Report.Replicas)
			w.warn(w.claimPod("old", "www"), health.ReasonRestoreFailed, "no such snapshot")
			w.claimPod("web", "www")
		}, "stops pod shop/old: .*no such snapshot", "stops pod shop/web: .*pod old must mount the claim www first, but: no such snapshot"),
		when("restoring", func(w *world) {
			p, o := admitted(w)
			sidecar(p, starting())
			o.Status.Phase, o.Status.RestoredFrom = v1alpha1.VolumePending, "@monday"
		}, "warns pod shop/db: .*being restored from @monday; fix: wait"),
		when("restore fails", func(w *world) { w.warn(unopened(w), "RestoreFailed", "no snapshot") }, db+"no snapshot; fix: correct"),
		when("sidecar image", func(w *world) { sidecar(w.pod("db"), waitingFor("ImagePullBackOff")) }, db+"the image remora:1 of its sidecar"),
		when("sidecar crashes", func(w *world) { sidecar(w.pod("db"), crashed("Error")) }, db+".*exit code 2; fix: .*-c remora --previous"),
		when("sidecar of a running pod", func(w *world) { sidecar(w.pod("db"), crashed("OOMKilled")).Status.Phase = corev1.PodRunning },
			"stops pod shop/db: cannot use its volumes: its sidecar runs out of memory"),
		when("lost node", func(w *world) {
			w.warn(w.pod("db"), "PodNotFailedOver", "node n1 is lost. Bring the node back; or force it")
			w.down("n1")
		}, "stops pod shop/db: node n1 is lost. Bring the node back; or force it; fix: bring node n1 back$"),
		when("lost node, and a long grace period", func(w *world) {
			pod := running(w.pod("db"))
			pod.DeletionTimestamp = w.ago(-time.Hour)
			w.warn(pod, "PodNotFailedOver", "node n1 is lost")
			w.down("n1")
		}, "warns pod shop/db: its deletion waits: node n1 is lost"),
		when("node without the API server", func(w *world) {
			w.volume("db", "n1", "n2", "n3")
			running(w.pod("db")).DeletionTimestamp = w.ago(time.Minute)
			w.down("n1")
		}, "stops pod shop/db: node n1 does not reach the API server.*power the node off.*delete pod db --force"),
		when("only the kubelet knows", func(w *world) {
			pod := w.pod("db")
			pod.CreationTimestamp = *w.ago(time.Hour)
			w.warn(pod, "FailedMount", `MountVolume.SetUp failed for volume "remora-disks" : broken`)
		}, db+".*broken; fix: read its events"),
		when("unknown", func(w *world) { w.pod("db").CreationTimestamp = *w.ago(time.Hour) },
			"warns pod shop/db: .*no cause is recorded; fix: .*logs remora-node-n1"),
	)
}

func TestRejectedPods(t *testing.T) {
	const db = "stops statefulset shop/db: cannot create its pods: "
	rejected := func(message string) func(*world) { return func(w *world) { w.rejected(message) } }
	const denied = `admission webhook "pods.remora.dev" denied the request: class: "x": is unknown; fix: use "y"`
	check(t,
		when("webhook", rejected(denied), db+`Remora rejects them: class: "x": is unknown; the message suggests: use "y"; fix: correct the pod template`),
		when("policy", rejected(`ValidatingAdmissionPolicy 'injected.remora.dev' with binding 'b' denied request: no sidecar`), db+".*no sidecar"),
		when("webhook is down", rejected(`failed calling webhook "pods.remora.dev": refused`), db+".*refused; fix: .*remora-webhook"),
		when("quota", rejected(`is forbidden: failed quota: q: must specify limits.cpu for: remora`), db+".*fix: set sidecar.resources"),
		when("operator", func(w *world) { w.rejected(denied).InvolvedObject.APIVersion = "example.com/v1"; w.MissingPods = nil }, db),
		when("another webhook", rejected(`admission webhook "policy.example.com" denied the request: image remora is banned`)),
		when("has its pods again", func(w *world) { w.rejected(denied); w.MissingPods["db"] = 0 }),
		when("was deleted", func(w *world) { w.rejected(denied); w.MissingPods = nil }),
	)
}

// TestNoFalseAlarms covers pods that do not wait for Remora. Most are old enough for the fallback.
func TestNoFalseAlarms(t *testing.T) {
	old := func(w *world, pod *corev1.Pod) *corev1.Pod { pod.CreationTimestamp = *w.ago(time.Hour); return pod }
	check(t,
		when("just created", func(w *world) { w.pod("db").CreationTimestamp = *w.ago(time.Second); w.remove("remora-node") }),
		when("slow start", func(w *world) { w.pod("db") }),
		when("just scheduled", func(w *world) {
			old(w, w.pod("db")).Status.Conditions = []corev1.PodCondition{{Type: corev1.PodScheduled, LastTransitionTime: *w.ago(time.Second)}}
		}),
		when("gated", func(w *world) { old(w, w.pod("db")).Spec.SchedulingGates = []corev1.PodSchedulingGate{{}}; restrict(w) }),
		when("no CPU", func(w *world) { unscheduled(old(w, w.pod("db")), "3 Insufficient cpu") }),
		when("claim waits for its pod", func(w *world) {
			w.claim().Annotations = nil
			unscheduled(old(w, w.claimPod("web", "www")), "3 Insufficient cpu")
		}),
		when("claim of another driver", func(w *world) {
			w.claim().Spec.StorageClassName, w.OtherStorageClasses = new("ebs"), map[string]bool{"ebs": true}
			unscheduled(old(w, w.claimPod("web", "www")), "did not have enough free storage")
		}),
		when("missing ConfigMap", func(w *world) { w.warn(old(w, w.pod("db")), "FailedMount", `failed for volume "config" : not found`) }),
		when("no network", func(w *world) { w.warn(old(w, w.pod("db")), "FailedCreatePodSandBox", "no IP address") }),
		when("its own image", func(w *world) { sidecar(old(w, w.pod("db")), corev1.ContainerStatus{Started: new(true)}) }),
		when("an earlier init container", func(w *world) {
			s := &old(w, w.pod("db")).Status
			s.InitContainerStatuses = append(s.InitContainerStatuses, starting())
		}),
		when("its own readiness probe", func(w *world) { sidecar(old(w, w.pod("db")), starting()).Status.Phase = corev1.PodRunning }),
		when("its node is down", func(w *world) { old(w, w.pod("db")); w.down("n1") }),
		when("an expired event", func(w *world) { w.warn(w.pod("db"), "VolumeBusy", "").LastTimestamp = *w.ago(time.Hour) }),
		when("a refusal that is over", func(w *world) { w.warn(w.pod("db"), "VolumeBusy", ""); w.volume("db", "n1", "n2", "n3") }),
		when("a harmless warning", func(w *world) { w.warn(w.pod("db"), "DiskUnfit", "") }),
		when("one replica is down", func(w *world) {
			w.pod("db")
			w.volume("db", "n1", "n2", "n3")
			clear(w.Nodes["n1"].Report.Replicas)
			w.down("n2")
		}),
		when("keys are unknown", func(w *world) { w.pod("db"); w.volume("db", "n1"); w.Keys = nil }),
		when("a shared claim", func(w *world) { w.boundClaim(); running(w.claimPod("old", "www")); w.claimPod("web", "www") }),
	)
}

// TestWorkIsLinear compares the allocations for n and 10n waiting pods.
func TestWorkIsLinear(t *testing.T) {
	allocations := func(n int) float64 {
		w := newWorld()
		for i := range n {
			name := fmt.Sprint("db-", i)
			w.warn(w.pod(name), "DiskUnfit", "")
			w.volume(name, "n1", "n2", "n3")
		}
		w.down("n2", "n3")
		objects := w.complete()
		return testing.AllocsPerRun(1, func() { require.Len(t, Diagnose(objects), n) })
	}
	require.Less(t, allocations(1000), 12*allocations(100))
}
