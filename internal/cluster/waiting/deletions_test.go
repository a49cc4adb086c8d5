package waiting

import (
	"testing"
	"time"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/pvc"
)

func TestHeldDeletions(t *testing.T) {
	const data = "warns volume shop/data-db: its deletion waits: "
	deleted := func(w *world) *v1alpha1.VolumeObject {
		o := w.volume("db", "n1", "n2", "n3")
		o.DeletionTimestamp = w.ago(time.Minute)
		return o
	}
	released := func(w *world) {
		w.boundClaim()
		w.Claims, w.PVs[0].Status.Phase = nil, corev1.VolumeReleased
	}
	snapshot := func(w *world, message string) {
		o := &v1alpha1.Snapshot{ObjectMeta: w.meta("monday"), Status: v1alpha1.SnapshotStatus{Message: message}}
		if message != "" {
			o.Status.Reason = v1alpha1.SnapshotDeletionPending
		}
		o.Annotations[v1alpha1.AnnotationDeleteData] = "true"
		w.Snapshots = append(w.Snapshots, o)
	}
	content := func(w *world) *snapv1.VolumeSnapshotContent {
		c := &snapv1.VolumeSnapshotContent{}
		c.Name, c.DeletionTimestamp, c.Spec.Driver, c.Spec.VolumeSnapshotRef.Namespace = "c", w.ago(time.Minute), pvc.Driver, "shop"
		c.Finalizers = []string{"snapshot.storage.kubernetes.io/volumesnapshotcontent-bound-protection"}
		w.Contents = append(w.Contents, c)
		return c
	}
	check(t,
		when("Volume in use", func(w *world) { deleted(w); running(w.pod("db")) }, data+"pod db on node n1 still uses it; fix: stop the pod"),
		when("no controller", func(w *world) { deleted(w); w.remove("remora-controller") }, data+`.*not running; fix: install .*"finalizers":null`),
		when("unknown", func(w *world) { deleted(w) }, data+".*no cause is recorded; fix: .*grep data-db"),
		when("namespace", func(w *world) {
			deleted(w)
			w.remove("remora-controller")
			w.Namespaces["shop"].DeletionTimestamp = w.ago(time.Minute)
		}, data, "warns namespace shop: its deletion waits: 1 object.* volume shop/data-db; fix: install"),
		when("bound PV", func(w *world) { w.boundClaim(); w.PVs[0].DeletionTimestamp = w.ago(time.Minute) },
			"warns persistentvolume pv: .*bound to claim shop/www; fix: .*Retain"),
		when("released PV", func(w *world) { released(w); w.remove("remora-controller") }, "warns persistentvolume pv: .*not running"),
		when("released PV in use", func(w *world) { released(w); running(w.pod("old")) }, "warns persistentvolume pv: .*pod old on node n1 still uses it"),
		when("Snapshot", func(w *world) { snapshot(w, "deletion is pending: access denied") },
			"warns snapshot shop/monday: its deletion waits: access denied; fix: .*remora.dev/delete-data-"),
		when("Snapshot without a controller", func(w *world) { snapshot(w, ""); w.remove("remora-controller") }, "warns snapshot shop/monday: .*not running"),
		when("content", func(w *world) {
			content(w).Status = &snapv1.VolumeSnapshotContentStatus{Error: &snapv1.VolumeSnapshotError{Message: new("access denied")}}
			w.Namespaces["shop"].DeletionTimestamp = w.ago(time.Minute)
		}, "warns volumesnapshotcontent c: its deletion waits: access denied", "warns namespace shop: .*volumesnapshotcontent c"),
		when("bound content", func(w *world) { content(w).Spec.VolumeSnapshotRef.UID = "s" }, "warns volumesnapshotcontent c: .*bound to VolumeSnapshot"),

		when("just deleted", func(w *world) { deleted(w).DeletionTimestamp = w.ago(time.Second) }),
		when("another finalizer", func(w *world) { deleted(w).Finalizers = []string{"example.com/backup"} }),
		when("another driver", func(w *world) { content(w).Spec.Driver = "ebs" }),
		when("retained PV", func(w *world) { released(w); w.PVs[0].Spec.PersistentVolumeReclaimPolicy = "Retain" }),
		when("namespace held by something else", func(w *world) { w.Namespaces["shop"].DeletionTimestamp = w.ago(time.Hour) }),
	)
}

func TestHeldShutdowns(t *testing.T) {
	terminating := func(w *world, overdue time.Duration) *corev1.Pod {
		w.volume("db", "n1", "n2", "n3")
		pod := running(w.pod("db"))
		pod.DeletionTimestamp, pod.DeletionGracePeriodSeconds = w.ago(overdue), new(int64(30))
		return pod
	}
	stopKeeper := func(w *world, since time.Duration) {
		w.volume("db", "n1", "n2", "n3")
		keeper := w.ownPod("remora-keeper-n2")
		keeper.DeletionTimestamp, keeper.DeletionGracePeriodSeconds = w.ago(since-330*time.Second), new(int64(330))
	}
	cordon := func(w *world) {
		w.volume("db", "n1", "n2", "n3")
		w.Nodes["n2"].Object.Spec.Unschedulable = true
	}
	const db = "warns pod shop/db: its deletion waits: "
	check(t,
		when("no plugin", func(w *world) { terminating(w, time.Minute); w.remove("remora-node") }, db+"its volumes cannot be unmounted: node n1 runs no"),
		when("no quorum", func(w *world) { terminating(w, time.Minute); w.down("n2", "n3") }, db+"its last writes cannot finish: .*bring node n2 back"),
		when("unknown", func(w *world) { terminating(w, time.Hour) }, db+"its grace period ended 1h0m0s ago"),
		when("keeper", func(w *world) { stopKeeper(w, time.Minute); w.down("n3") },
			"warns pod remora-system/remora-keeper-n2: .*no shutdown permit, because .*shop/data-db: the replica on n3 .*fix: bring node n3 back"),
		when("drain", func(w *world) { cordon(w); w.down("n3") }, "warns node n2: is cordoned, and a drain waits: .*shop/data-db.*fix: bring node n3 back"),
		when("second drain", func(w *world) {
			cordon(w)
			w.Nodes["n3"].Object.Spec.Unschedulable = true
			w.ownPod("remora-guard-n3").Labels = nil
		}, "warns node n2: .*node n3 is drained; fix: .*kubectl uncordon n3"),
		when("drain without a webhook", func(w *world) { cordon(w); w.remove("remora-webhook") }, "warns node n2: .*no webhook pod is ready"),
		when("drain without a controller", func(w *world) { cordon(w); w.remove("remora-controller") }, "warns node n2: .*controller is not running"),
		when("autoscaler", func(w *world) {
			w.volume("db", "n1", "n2", "n3")
			w.Nodes["n2"].Object.Spec.Taints = []corev1.Taint{{Key: "karpenter.sh/disrupted"}}
		}, "warns node n2: its removal waits: 1 volume.*fix: add a node"),

		when("within the grace period", func(w *world) { terminating(w, -time.Second); w.remove("remora-node") }),
		when("another finalizer", func(w *world) {
			pod := terminating(w, time.Hour)
			pod.Finalizers, pod.DeletionGracePeriodSeconds = []string{"example.com/job"}, new(int64)
		}),
		when("keeper has just been deleted", func(w *world) { stopKeeper(w, time.Second); w.down("n3") }),
		when("safe drain", cordon),
	)
}
