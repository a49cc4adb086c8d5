package snapshots

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/common/expfmt"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/volumetest"
)

// addClaims adds bound claims with three replicas. A pod that uses several of them is added once. If
// phase is empty, the pod has ended. If it is Pending, the pod has replaced the claims' last owner.
func (w *world) addClaims(pod string, phase corev1.PodPhase, claims ...string) {
	s := w.State()
	if s.Bound == nil {
		s.Bound, s.Nodes = map[string]*v1alpha1.VolumeObject{}, map[string]rules.Node{}
	}
	p := &corev1.Pod{Namespace: "shop", Name: pod, UID: types.UID(pod), Labels: map[string]string{"app": pod},
		Spec: corev1.PodSpec{NodeName: "n1", Containers: []corev1.Container{{Name: pod}}}, Status: corev1.PodStatus{Phase: phase}}
	for _, claim := range claims {
		o := volumetest.Ready(pod, "n1", "n2", "n3")
		o.Name, o.Status.ID, o.Spec.Claim, o.Spec.Class = "pvc-"+claim, "id-"+claim, claim, shop.class
		for _, m := range o.Status.Members {
			if s.Nodes[m.Node].Report == nil {
				s.Nodes[m.Node] = rules.Node{Object: &corev1.Node{}, Report: &health.Node{Replicas: map[string]health.Replica{}}}
			}
			s.Nodes[m.Node].Report.Replicas[health.ReplicaKey(o.ID(), m.Replica)] = health.Replica{State: status.InSync}
		}
		w.create(o)
		s.Volumes, s.Bound["shop/"+claim] = append(s.Volumes, o), o
		p.Spec.Containers[0].VolumeMounts = append(p.Spec.Containers[0].VolumeMounts, corev1.VolumeMount{Name: claim})
		p.Spec.Volumes = append(p.Spec.Volumes, corev1.Volume{Name: claim,
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim}})
	}
	if phase == corev1.PodPending {
		p.UID = "unscheduled"
	}
	if phase != "" {
		s.Pods = append(s.Pods, p)
	}
}

func (w *world) editClass(change func(*v1alpha1.VolumeClassSpec)) {
	class := w.State().Classes[shop.class]
	change(&class)
	w.State().Classes[shop.class] = class
}

func (w *world) setClassSchedule(text string) {
	w.editClass(func(class *v1alpha1.VolumeClassSpec) { class.Snapshots.Schedule = text })
}

// inScheduledWorld runs a test with a fake clock, which starts at midnight. The class has an hourly schedule,
// and there is no SnapshotSchedule.
func inScheduledWorld(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		require.NoError(t, w.Live.DeleteAllOf(t.Context(), &v1alpha1.SnapshotSchedule{}, client.InNamespace("shop")))
		w.setClassSchedule("@hourly")
		test(w)
	})
}

// run reconciles the namespace whenever it asks for that, for the given time. Each new Snapshot is stored at
// once, unless outcome gives it another status. run returns their start times, by name.
func (w *world) run(duration time.Duration, outcome func(*v1alpha1.Snapshot)) map[string]time.Time {
	started := map[string]time.Time{}
	for end := time.Now().Add(duration); ; {
		result, err := w.reconcileCoverage(w.t.Context(), "shop")
		require.NoError(w.t, err)
		before := len(started)
		for _, o := range w.allSnapshots() {
			if o.Status.Phase != "" {
				continue
			}
			started[o.Name], o.CreationTimestamp = time.Now(), metav1.Now()
			require.NoError(w.t, w.Live.Update(w.t.Context(), &o))
			o.Status.Phase = v1alpha1.SnapshotStored
			for _, claim := range o.Spec.Claims {
				o.Status.Volumes = append(o.Status.Volumes,
					v1alpha1.SnapshotVolume{Name: claim, ID: "id-" + claim, Time: metav1.Now(), Number: uint64(time.Now().Unix())})
			}
			if outcome != nil {
				outcome(&o)
			}
			require.NoError(w.t, w.Live.Status().Update(w.t.Context(), &o))
		}
		if len(started) == before {
			if !time.Now().Before(end) || result.RequeueAfter == 0 {
				return started
			}
			time.Sleep(min(result.RequeueAfter, time.Until(end)))
		}
	}
}

func (w *world) allSnapshots() []v1alpha1.Snapshot {
	var all v1alpha1.List[v1alpha1.Snapshot]
	require.NoError(w.t, w.Live.List(w.t.Context(), &all))
	return all.Items
}

func (w *world) backup(claim string) v1alpha1.BackupStatus {
	var o v1alpha1.VolumeObject
	require.NoError(w.t, w.Live.Get(w.t.Context(), client.ObjectKey{Namespace: "shop", Name: "pvc-" + claim}, &o))
	return o.Status.Backup
}

// failIf fails the Snapshots that include a claim.
func failIf(claim string) func(*v1alpha1.Snapshot) {
	return func(o *v1alpha1.Snapshot) {
		if slices.Contains(o.Spec.Claims, claim) {
			o.Status = v1alpha1.SnapshotStatus{Phase: v1alpha1.SnapshotFailed, Message: "broken"}
		}
	}
}

func TestAClassScheduleCoversEveryWorkload(t *testing.T) {
	inScheduledWorld(t, func(w *world) {
		w.addClaims("db", corev1.PodRunning, "data", "wal")
		w.addClaims("job", "", "reports")
		w.addClaims("gpu", corev1.PodPending, "model")
		require.Empty(w.t, w.run(59*time.Minute, nil), "a new schedule waits for its time")
		started := w.run(17*time.Minute, nil)
		const run = "class.backed-20000101-010000-"
		require.Equal(w.t, []string{run + "data", run + "model", run + "reports"}, slices.Sorted(maps.Keys(started)))
		require.Equal(w.t, []string{"data", "wal"}, w.snapshot(run+"data").Spec.Claims)
		require.Len(w.t, slices.Compact(slices.SortedFunc(maps.Values(started), time.Time.Compare)), 3, "the starts are staggered")

		wal := w.backup("wal")
		require.Equal(w.t, run+"data", wal.Snapshot)
		require.WithinDuration(w.t, started[run+"data"], wal.RecoveryPoint.Time, time.Second)
		require.Equal(w.t, "VolumeClass/backed", wal.Schedule)
		require.Equal(w.t, "03:00:00", wal.Deadline.UTC().Format(time.TimeOnly))

		require.NoError(w.t, w.deleteObject(w.t.Context(), w.snapshot(run+"reports")))
		require.Empty(w.t, w.run(time.Minute, nil), "a deleted snapshot is not taken again")
		require.Zero(w.t, w.backup("reports").RecoveryPoint)

		time.Sleep(5 * time.Hour)
		require.True(w.t, w.backup("wal").Overdue(time.Now()))
		require.Len(w.t, w.run(10*time.Minute, nil), 3, "one run makes up for all missed ones")

		w.setClassSchedule("")
		require.Empty(w.t, w.run(time.Hour, nil))
		require.Len(w.t, w.allSnapshots(), 5)
		require.Zero(w.t, w.backup("wal").Deadline)
		require.NotZero(w.t, w.backup("wal").RecoveryPoint)
	})
}

// TestABrokenWorkloadDelaysNoOther has two pods that are linked by a same-node claim.
func TestABrokenWorkloadDelaysNoOther(t *testing.T) {
	inScheduledWorld(t, func(w *world) {
		w.addClaims("a", corev1.PodRunning, "a", "a-log")
		w.addClaims("b", corev1.PodRunning, "b")
		w.addClaims("c", corev1.PodRunning, "c")
		shared := volumetest.Shared(volumetest.Client("a", "n1"), volumetest.Client("b", "n1"))
		shared.Name, shared.Status.ID, shared.Spec.Class = "pvc-www", "id-www", shop.class
		w.create(shared)
		w.State().Bound["shop/www"] = shared

		w.run(90*time.Minute, nil)
		require.Equal(w.t, []string{"a", "a-log", "b", "www"}, w.snapshot(w.backup("a").Snapshot).Spec.Claims)
		started := w.run(2*time.Hour, failIf("b"))
		for _, claim := range []string{"a", "a-log", "c", "www"} {
			require.Less(w.t, time.Since(w.backup(claim).RecoveryPoint.Time), 30*time.Minute, claim)
			require.Empty(w.t, w.backup(claim).Message, claim)
		}
		require.Equal(w.t, w.backup("a").Snapshot, w.backup("a-log").Snapshot)
		require.True(w.t, w.backup("b").Overdue(time.Now()))
		require.Contains(w.t, w.backup("b").Message, "has failed: broken")
		require.Less(w.t, len(started), 20, "retries back off")
		failed := slices.DeleteFunc(w.allSnapshots(), func(o v1alpha1.Snapshot) bool { return !strings.HasSuffix(o.Name, "-b") })
		require.Len(w.t, failed, keptFailures)

		w.run(2*time.Hour, nil)
		require.Equal(w.t, w.backup("a").Snapshot, w.backup("b").Snapshot, "the workload is whole again")
	})
}

func TestTheStatusNamesWhatStopsAClassSchedule(t *testing.T) {
	for want, change := range map[string]func(*v1alpha1.VolumeClassSpec){
		"has a schedule, but no bucket": func(c *v1alpha1.VolumeClassSpec) { c.Bucket.URL = "" },
		"matches no existing date":      func(c *v1alpha1.VolumeClassSpec) { c.Snapshots.Schedule = "0 0 30 2 *" },
		"the bucket has no room":        func(*v1alpha1.VolumeClassSpec) {},
	} {
		inScheduledWorld(t, func(w *world) {
			w.addClaims("db", corev1.PodRunning, "data")
			w.editClass(change)
			w.run(121*time.Minute, func(o *v1alpha1.Snapshot) {
				o.Status.Phase, o.Status.Reason, o.Status.Message = v1alpha1.SnapshotUploading, v1alpha1.SnapshotBucketFull, "waiting: the bucket has no room"
			})
			require.Contains(w.t, w.backup("data").Message, want)
			require.True(w.t, w.backup("data").Overdue(time.Now()), want)
			_, pruned := w.pruned.Load("shop/class.backed")
			require.Equal(w.t, want == "the bucket has no room", pruned)
		})
	}
}

func TestTheStatusNamesAPodWithoutTheBucketBeforeTheFirstSnapshot(t *testing.T) {
	inScheduledWorld(t, func(w *world) {
		w.addClaims("db", corev1.PodRunning, "data")
		inEffect := &health.Settings{}
		for _, node := range w.State().Nodes {
			for key, replica := range node.Report.Replicas {
				replica.Settings = inEffect
				node.Report.Replicas[key] = replica
			}
		}
		require.Empty(w.t, w.run(time.Minute, nil))
		require.Contains(w.t, w.backup("data").Message, "before VolumeClass backed had a bucket")

		inEffect.Bucket = true // the pod has restarted
		require.Empty(w.t, w.run(time.Minute, nil))
		require.Empty(w.t, w.backup("data").Message)
	})
}

func TestASelectorReportsTheClaimThatItOmits(t *testing.T) {
	inScheduledWorld(t, func(w *world) {
		w.setClassSchedule("")
		w.addClaims("db", corev1.PodRunning, "data")
		w.addClaims("cache", corev1.PodRunning, "scratch")
		w.addClaims("job", "", "reports")
		w.create(&v1alpha1.SnapshotSchedule{Namespace: "shop", Name: "db", Spec: v1alpha1.SnapshotScheduleSpec{
			SnapshotSpec: v1alpha1.SnapshotSpec{Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": "db"}}},
			Schedule:     "@hourly", Keep: v1alpha1.Keep{Last: new(v1alpha1.Count(1))}}})
		w.run(0, nil)
		require.Equal(w.t, "SnapshotSchedule/db", w.backup("data").Schedule)
		require.Zero(w.t, w.backup("scratch"))
		require.Contains(w.t, w.backup("reports").Message, "SnapshotSchedule db omits it")

		before := w.backup("data")
		w.State().Pods = nil
		w.run(time.Minute, nil)
		require.Equal(w.t, before, w.backup("data"), "the restart of a pod changes nothing")
		w.run(2*time.Hour, nil)
		require.True(w.t, w.backup("data").Overdue(time.Now()))
		require.Contains(w.t, w.backup("data").Message, "omits it")
	})
}

func TestClassRetention(t *testing.T) {
	w := newWorld(t)
	w.editClass(func(c *v1alpha1.VolumeClassSpec) {
		c.Snapshots.Schedule, c.Snapshots.Retention.Last = "@daily", new(v1alpha1.Count(2))
	})
	w.addSnapshot("manual", "")
	for i := range 4 {
		w.addSnapshot(fmt.Sprint("run-", i), "class.backed")
	}
	require.Equal(t, []string{"manual", "run-2", "run-3"}, w.restorable())
	require.Contains(t, w.events["SnapshotDeleted"], "snapshots.retention of class backed")

	w.editClass(func(c *v1alpha1.VolumeClassSpec) { c.Snapshots = v1alpha1.SnapshotPolicy{Keep: new(1)} })
	w.addSnapshot("run-4", "class.backed")
	w.addSnapshot("later", "")
	require.Equal(t, []string{"run-2", "run-3", "run-4", "later"}, w.restorable(), "removing the schedule deletes nothing")
}

func TestRecoveryPointMetrics(t *testing.T) {
	w := newWorld(t)
	w.addClaims("db", corev1.PodRunning, "data", "new", "unbacked")
	s := w.State()
	s.Volumes[0].Status.Backup = v1alpha1.BackupStatus{RecoveryPoint: metav1.Unix(100, 0), Deadline: metav1.Unix(200, 0)}
	s.Volumes[2].Spec.Class = "replicated"
	var m volumeMetrics
	m.state.Store(s)
	text, err := testutil.CollectAndFormat(&m, expfmt.TypeTextPlain, "remora_controller_volume_recovery_point_timestamp_seconds",
		"remora_controller_volume_snapshot_deadline_timestamp_seconds")
	require.NoError(t, err)
	require.Contains(t, string(text), `point_timestamp_seconds{claim="data",tenant="shop",volume="pvc-data"} 100`)
	require.Contains(t, string(text), `point_timestamp_seconds{claim="new",tenant="shop",volume="pvc-new"} 0`)
	require.Contains(t, string(text), `deadline_timestamp_seconds{claim="data",tenant="shop",volume="pvc-data"} 200`)
	require.Equal(t, 3, testutil.CollectAndCount(&m))
}
