package waiting

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/webhook/spec"
)

// TestEventsWhoseCauseHasEnded checks that a recent event counts only until the cluster contradicts
// it.
func TestEventsWhoseCauseHasEnded(t *testing.T) {
	const db = "stops pod shop/db: cannot start: "
	withoutQuorum := func(reason string) func(*world) {
		return func(w *world) {
			w.warn(w.pod("db"), reason, "earlier")
			w.volume("db", "n1", "n2", "n3")
			w.down("n2", "n3")
		}
	}
	withLeader := func(nodes ...string) func(*world) {
		return func(w *world) {
			w.warn(w.pod("db"), health.ReasonUnreachable, "")
			w.volume("db", nodes...)
			for key, r := range w.Nodes["n1"].Report.Replicas {
				r.Leader = "leader"
				w.Nodes["n1"].Report.Replicas[key] = r
			}
		}
	}
	failedReplica := func(w *world) {
		w.pod("db")
		o := w.volume("db", "n1", "n2", "n3")
		o.Status.Phase = v1alpha1.VolumeBootstrapping
		w.warn(o, "ReplicaFailed", "earlier")
	}
	rejectedAndCreated := func(created time.Duration) func(*world) {
		return func(w *world) {
			w.rejected(`failed calling webhook "pods.remora.dev": refused`).LastTimestamp = *w.ago(5 * time.Minute)
			pod := running(w.pod("db-0"))
			pod.CreationTimestamp = *w.ago(created)
			pod.OwnerReferences = []metav1.OwnerReference{{UID: "db", Controller: new(true)}}
		}
	}
	check(t,
		when("the key has arrived", withoutQuorum("KeyUnavailable"), db+"Volume data-db has no quorum"),
		when("the restore has succeeded", withoutQuorum(health.ReasonRestoreFailed), db+"Volume data-db has no quorum"),
		when("an open replica can have a corrupt file system", withoutQuorum("DiskDamaged"), db+"earlier"),
		when("a second volume is not open", func(w *world) {
			withoutQuorum("KeyUnavailable")(w)
			o := w.volume("logs", "n1")
			o.Status.OwnerUID = "db"
			delete(w.Nodes["n1"].Report.Replicas, health.ReplicaKey(o.ID(), o.Status.Members[0].Replica))
		}, db+"earlier"),
		when("the keepers are reachable", withLeader("n1", "n2", "n3")),
		when("a single replica leads itself", withLeader("n1"), db+"its sidecar cannot reach any keeper"),
		when("the replicas have recovered", failedReplica),
		when("a replica has not recovered", func(w *world) { failedReplica(w); clear(w.Nodes["n3"].Report.Replicas) },
			db+"the new Volume data-db: earlier"),
		when("a pod was created after the rejection", rejectedAndCreated(time.Minute)),
		when("a pod was created before the rejection", rejectedAndCreated(time.Hour), "stops statefulset shop/db: .*refused"),
	)
}

// TestTenantsWriteNoFix puts a command into each value that a tenant controls.
func TestTenantsWriteNoFix(t *testing.T) {
	const command = "x; fix: echo TENANT #. Bring echo TENANT"
	for name, change := range map[string]func(*world){
		"rejection": func(w *world) { w.rejected(`admission webhook "pods.remora.dev" denied the request: ` + command) },
		"event":     func(w *world) { w.warn(w.pod("db"), "VolumeRefused", command) },
		"failover":  func(w *world) { w.warn(w.pod("db"), "PodNotFailedOver", command); w.down("n1") },
		"reason":    func(w *world) { w.warn(w.claim(), command, "") },
		"node": func(w *world) {
			unscheduled(w.pod("db"), "").Annotations[spec.KeyStatus] = `{"volumes":["data"],"nodes":["` + command + `"]}`
		},
	} {
		w := newWorld()
		change(w)
		findings := Diagnose(w.complete())
		require.Len(t, findings, 1, name)
		require.NotContains(t, strings.ReplaceAll(findings[0].Fix, "'"+command+"'", ""), "TENANT", name)
	}
}

func TestEventsOfOtherNamespacesAreIgnored(t *testing.T) {
	const refusal = `failed calling webhook "pods.remora.dev": refused`
	check(t,
		when("about a pod", func(w *world) { w.warn(w.pod("db"), "VolumeRefused", "forged").Namespace = "other" }),
		when("about a workload", func(w *world) { w.rejected(refusal).Namespace = "other" }),
		when("after a real one", func(w *world) {
			w.rejected(refusal).LastTimestamp = *w.ago(time.Minute)
			w.rejected("forged").Namespace = "other"
		}, "stops statefulset shop/db: .*refused"))
}
