//go:build kube

package kube

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// systemSecret creates a Secret in remora-system for the duration of the test.
func (s *space) systemSecret(name string, args ...string) {
	s.t.Cleanup(func() { _, _ = s.k.run(context.Background(), "", "-n", "remora-system", "delete", "secret", name) })
	s.kubectl(append([]string{"-n", "remora-system", "create", "secret", "generic", name}, args...)...)
}

// backedClass creates a VolumeClass that uses the bucket and has the same name as the test's
// namespace.
func (s *space) backedClass(b *backup, more string) {
	s.systemSecret(s.name, "--from-literal=AWS_ACCESS_KEY_ID="+b.access, "--from-literal=AWS_SECRET_ACCESS_KEY="+b.secret)
	s.class(s.name, fmt.Sprintf(`{replicas: 3, %s bucket: {url: %q, secret: %s, recoveryKey: %s}}`,
		more, b.url, s.name, b.public))
}

// applyBacked applies a workload with the given class and optional "from" annotation. It retries
// until the webhook knows the class.
func (s *space) applyBacked(manifest, class, from string) {
	if manifest = withClass(manifest, class); from != "" {
		manifest = strings.Replace(manifest, "annotations: {", "annotations: {data.remora.dev/from: '"+from+"', ", 1)
	}
	s.until("the webhook to accept the class", func() bool { return s.tryApply(manifest) == nil })
}

func (s *space) createNamespace() {
	s.apply(fmt.Sprintf(`{apiVersion: v1, kind: Namespace, metadata: {name: %s, labels: {remora.dev/injection: enabled}}}`, s.name))
	s.awaitServiceAccount()
}

func (s *space) allowHooks() {
	s.kubectl("create", "rolebinding", "remora-hooks", "--clusterrole=remora-hooks",
		"--serviceaccount=remora-system:remora-controller")
}

func (s *space) inPod(pod, script string) string {
	return s.kubectl("exec", pod, "--", "sh", "-ec", script)
}

// waitForEvent waits for an event with the given reason whose message contains text.
func (s *space) waitForEvent(reason, text string) {
	s.t.Helper()
	s.until("event "+reason+": "+text, func() bool {
		return slices.ContainsFunc(s.eventsOf(s.name, reason), func(e corev1.Event) bool { return strings.Contains(e.Message, text) })
	})
}

// snapshotIn waits until a Snapshot reaches the given phase, and returns its status.
func (s *space) snapshotIn(name string, phase v1alpha1.SnapshotPhase) v1alpha1.SnapshotStatus {
	s.t.Helper()
	var o v1alpha1.Snapshot
	s.until(name+" "+string(phase), func() bool {
		return s.k.objects.Get(s.t.Context(), client.ObjectKey{Namespace: s.name, Name: name}, &o) == nil && o.Status.Phase == phase
	})
	return o.Status
}

// TestNamespaceRestore deletes a namespace with its volumes, and restores both pods of a
// StatefulSet with one annotation. Another namespace must not be able to restore the snapshots.
func TestNamespaceRestore(t *testing.T) {
	parallel(t)
	b, s := newBackup(t), newSpace(t)
	s.backedClass(b, "keepFor: 1s,")
	s.applyBacked(database(2), s.name, "")
	sums, written := map[string]string{}, map[string]int{}
	for _, pod := range []string{"db-0", "db-1"} {
		p := s.ready(pod)
		sums[pod] = s.inPod(pod, "head -c 20000000 /dev/urandom >/data/file; md5sum /data/file")
		s.waitForWrites(p)
		written[pod], _ = progress(s.logOnNode(p, "writer"))
	}
	require.NotContains(t, s.kubectl("get", "pods,secrets,configmaps", "-o", "yaml"), b.secret)
	require.Contains(t, s.mustRemora("snapshot", "create", "monday", "-l", "app=db"),
		"monday: data-db-0@1, data-db-1@1; consistency: Crash")
	s.inPod("db-0", "rm /data/file; cp /data/.snapshots/monday/file /data/file")
	require.Equal(t, sums["db-0"], s.inPod("db-0", "md5sum /data/file; echo later >/data/file"))

	other := &space{t: t, k: s.k, name: s.name + "-other"}
	other.createNamespace()
	t.Cleanup(other.deleteNamespace)
	other.applyBacked(database(1), s.name, "data-db-0@1")
	other.waitForEvent("RestoreFailed", "can only be restored in its own namespace")
	require.Equal(t, v1alpha1.VolumePending, other.object("data-db-0").Status.Phase)
	other.kubectl("delete", "statefulset", "db")

	s.deleteNamespace()
	s.until("the nodes to delete the volumes", func() bool { return !strings.Contains(s.mustRemora("undelete"), "data-db") })
	s.createNamespace()
	s.annotateNamespace(v1alpha1.AnnotationInheritSnapshots, "true")
	began := time.Now()
	s.applyBacked(database(2), s.name, "@monday")
	s.ready("db-1")
	t.Logf("FIGURE two pods were restored in %v", time.Since(began).Round(time.Second))
	for pod, sum := range sums {
		require.Equal(t, sum, s.inPod(pod, "md5sum /data/file"))
		require.GreaterOrEqual(t, s.waitForResume(pod), written[pod])
		s.requireSameReplicas("data-" + pod)
	}
	s.waitForEvent("VolumeRestored", "restored from @monday")
	s.snapshotIn("monday", v1alpha1.SnapshotStored)
	s.mustRemora("snapshot", "create", "tuesday", "-l", "app=db")
	s.mustRemora("snapshot", "delete", "monday")

	s.inPod("db-0", "echo new >/data/file")
	old := s.ready("db-0")
	s.kubectl("delete", "pod", "db-0")
	s.podAfter(old)
	s.ready("db-0")
	require.Equal(t, "new\n", s.inPod("db-0", "cat /data/file"), "a volume must be restored only once")
}

// TestSnapshotSchedule tests hooks and retention. It also kills the controller while one snapshot
// is running its hooks and another is uploading.
func TestSnapshotSchedule(t *testing.T) {
	b, s := newBackup(t), newSpace(t)
	s.system("patch", "deployment/remora-controller", "--type=json", "-p",
		`[{"op": "add", "path": "/spec/template/spec/containers/0/args/-", "value": "--min-schedule-interval=3s"}]`)
	t.Cleanup(func() { require.NoError(t, s.k.install(context.WithoutCancel(t.Context()), "self-signed")) })
	require.NoError(t, s.k.rolledOut(t.Context()))
	s.awaitOldPods()
	s.backedClass(b, "")
	s.applyBacked(database(1), s.name, "")
	s.ready("db-0")
	create := func(name string, args ...string) string {
		return fmt.Sprint(s.remora(append([]string{"snapshot", "create", name, "--volume=data-db-0"}, args...)...))
	}
	require.Contains(t, create("unbound", "--before=true"), "hooks are not enabled in this namespace")
	s.allowHooks()
	require.Contains(t, create("fails", "--before=echo no; exit 3", "--after=touch /data/after"), `exit code 3; output: "no"`)
	s.inPod("db-0", "rm /data/after")
	require.Contains(t, create("hangs", "--before=sleep 600", "--hook-timeout=2s"), "timed out after 2s")
	require.Contains(t, create("doubtful", "--before=true", "--after=false"), "consistency: Crash")

	b.unavailable.Store(true)
	create("patient", "--wait=0", "--before=echo then >/data/file")
	s.snapshotIn("patient", v1alpha1.SnapshotUploading)
	s.inPod("db-0", "echo now >/data/file")
	create("orphan", "--wait=0", "--before=sleep 600", "--hook-timeout=10m", "--after=touch /data/after")
	s.snapshotIn("orphan", v1alpha1.SnapshotTaking)
	s.killContainer(s.readyPods("controller")[s.leaderNode()], "controller")
	s.restartSidecar("db-0")
	require.Contains(t, s.snapshotIn("orphan", v1alpha1.SnapshotFailed).Message, "interrupted")
	s.inPod("db-0", "rm /data/after")
	b.unavailable.Store(false)
	require.Equal(t, "Application", s.snapshotIn("patient", v1alpha1.SnapshotStored).Consistency)
	require.Equal(t, "then\n", s.inPod("db-0", "cat /data/.snapshots/patient/file"))

	const often = `{apiVersion: remora.dev/v1alpha1, kind: SnapshotSchedule, metadata: {name: often}, spec: {schedule: %q,
		keep: %s, selector: {matchLabels: {app: db}}, hooks: {before: [{command: [touch, /data/hook]}]}}}`
	require.Contains(t, create("fails"), "already exists and is Failed; choose another name")
	require.ErrorContains(t, s.tryApply(fmt.Sprintf(often, "@daily", "0")), "is not a mapping of retention rules")
	s.apply(fmt.Sprintf(often, "@every 3s", "{last: 2}"))
	s.until("two snapshots to be deleted", func() bool { return len(s.eventsOf(s.name, "SnapshotDeleted")) >= 2 })
	s.apply(fmt.Sprintf(often, "0 0 1 1 *", "{last: 2}"))
	s.until("exactly two snapshots to remain", func() bool {
		return strings.Count(s.mustRemora("snapshot", "list"), "often-") == 2 &&
			strings.Count(s.inPod("db-0", "ls /data/.snapshots"), "often-") == 2
	})
	never := fmt.Sprintf(often, "0 0 30 2 *", "{last: 2}")
	require.ErrorContains(t, s.tryApply(never), "matches no existing date")
	s.apply(strings.Replace(never, "name: often", "name: unchecked, labels: {remora.dev/revision: other}", 1))
	s.waitForEvent("ScheduleFailed", "matches no existing date")
	t.Log("\n" + s.mustRemora("snapshot", "list") + s.kubectl("get", "snapshotschedules"))
	require.Zero(t, restarts(s.ready("db-0"), "writer"))
}

// replaceCluster destroys the cluster, and creates a new one with Remora and the test's namespace.
func (s *space) replaceCluster() {
	s.clusterCommand("down")
	s.clusterCommand("up")
	k, err := setUp(s.t.Context())
	require.NoError(s.t, err)
	*here = *k
	require.NoError(s.t, k.install(s.t.Context(), "self-signed"))
	require.NotContains(s.t, s.kubectl("get", "secrets", "-A"), "volume-")
	s.createNamespace()
}

// TestAnotherCluster destroys the whole cluster, including etcd and all disks. A new cluster
// restores PostgreSQL from only the bucket and the recovery key, both from a snapshot and from the
// shipped log.
func TestAnotherCluster(t *testing.T) {
	b, s := newBackup(t), newSpace(t)
	server := fmt.Sprintf(`{name: server, image: %s, command: [sh, -ec, %q], %s, volumeMounts: [{name: data, mountPath: /data}],
		env: [{name: PGHOST, value: /tmp}, {name: PGDATABASE, value: postgres}]}`, postgresImage,
		`[ -e /data/pg/PG_VERSION ] || initdb -D /data/pg -A trust --no-locale -E UTF8
exec postgres -D /data/pg -k /tmp -c listen_addresses=`, restricted)
	query := func(pod, sql string) (out string) {
		s.ready(pod)
		s.until("PostgreSQL", func() bool { _, err := s.try("exec", pod, "--", "psql", "-c", ""); return err == nil })
		return s.kubectl("exec", pod, "--", "psql", "-Atc", sql)
	}
	s.backedClass(b, "ship: 1s,")
	s.allowHooks()
	s.applyBacked(statefulSet("db", 1, server), s.name, "")
	query("db-0", "create table orders as select generate_series(1, 1000) n")
	require.Contains(t, s.mustRemora("snapshot", "create", "monday", "-l", "app=db", "--before=psql -c CHECKPOINT"), "Application")
	stored := s.snapshotIn("monday", v1alpha1.SnapshotStored).Volumes[0]
	old, from := stored.ID, fmt.Sprint("data-db-0@", stored.Number)
	query("db-0", "delete from orders where n > 10")
	query("db-0", "select pg_sleep(10)") // wait out the maximum lag of log shipping

	s.replaceCluster()
	s.backedClass(b, "ship: 1s,")
	s.applyBacked(statefulSet("db", 1, server), s.name, from)
	s.waitForEvent("RestoreFailed", "kubectl create secret generic remora-recovery")
	s.systemSecret("remora-recovery", "--from-file="+b.keyFile)
	s.applyBacked(statefulSet("newest", 1, server), s.name, old+"@latest")
	require.Equal(t, "1000\n", query("db-0", "select count(*) from orders"))
	require.Equal(t, "10\n", query("newest-0", "select count(*) from orders"))
	s.requireSameReplicas("data-db-0")
	require.Equal(t, "Application", s.snapshotIn("monday", v1alpha1.SnapshotStored).Consistency)

	// Point-in-time restores of the new volume must work after the recovery key is removed from the
	// cluster.
	s.kubectl("-n", "remora-system", "delete", "secret", "remora-recovery")
	s.waitForShippedLog("db-0", time.Time{})
	query("db-0", "delete from orders where n > 500")
	before := time.Now()
	query("db-0", "delete from orders")
	s.waitForShippedLog("db-0", before)
	s.applyBacked(statefulSet("undone", 1, server), s.name, "data-db-0@"+before.Format(time.RFC3339Nano))
	require.Equal(t, "500\n", query("undone-0", "select count(*) from orders"))
}
