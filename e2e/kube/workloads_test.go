//go:build kube

package kube

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// restricted and podSecurity are the container and pod security contexts that the Pod Security
// level "restricted" requires. The fsGroupChangePolicy is OnRootMismatch, because Always would make
// PostgreSQL's data directory group-writable in the next pod, and PostgreSQL rejects that.
const (
	restricted  = "securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}"
	podSecurity = "securityContext: {runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000, " +
		"fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}"
)

// busyWriter is like writerContainer, for tests whose kills should interrupt a call.
func busyWriter(volume string) string { return writerContainer(volume, "-pause", "2ms") }

// writerContainer returns a container that runs `tools writer` on the given volume. Unless args has
// another -pause, the writer leaves most of the CPU to other tests.
func writerContainer(volume string, args ...string) string {
	args = append([]string{"-pause", "50ms"}, args...)
	return fmt.Sprintf(`{name: writer, image: %s, args: [writer, /data%s], %s, volumeMounts: [{name: %s, mountPath: /data}]}`,
		toolsImage, prefixed(args), restricted, volume)
}

func shell(name, volume, script string) string {
	return fmt.Sprintf(`{name: %s, image: %s, command: [sh, -c, %q], %s, volumeMounts: [{name: %s, mountPath: /data}]}`,
		name, toolsImage, script, restricted, volume)
}

func prefixed(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return ", " + strings.Join(args, ", ")
}

// sqliteScript inserts numbered rows, one per transaction, until it receives SIGTERM, and fails at
// the first error. At startup, it runs an integrity check on any existing database.
const sqliteScript = `set -e
if [ -e /data/db ]; then r=$(sqlite3 /data/db 'pragma integrity_check'); echo "check: $r"; [ "$r" = ok ]; fi
sqlite3 /data/db 'pragma journal_mode=wal; create table if not exists t (n integer primary key, x blob)'
trap 'echo stopped; exit 0' TERM
while :; do sqlite3 -bail /data/db 'pragma synchronous=full; insert into t (x) values (randomblob(500)); select max(n) from t' >/tmp/n; sleep 0.02; done`

// requireIntactSQLite waits until sqliteScript has checked the database that it found.
func (s *space) requireIntactSQLite(pod string) {
	s.t.Helper()
	s.until("SQLite's integrity check", func() bool { return s.logs(pod, "sqlite") != "" })
	require.Contains(s.t, s.logs(pod, "sqlite"), "check: ok")
}

// annotated returns the annotations of a pod with the given Remora volumes.
func annotated(volumes ...string) string {
	text := "annotations: {remora.dev/volumes: '" + strings.Join(volumes, ", ") + "'"
	for _, v := range volumes {
		text += ", " + v + ".remora.dev/size: 8Gi"
	}
	return text + "}"
}

// podTemplate returns the metadata and spec of a pod with one volume, "data". The template declares
// an emptyDir, which injection replaces, because the API server rejects a mount of an undeclared
// volume before it calls any webhook.
func podTemplate(labels string, containers ...string) string {
	return fmt.Sprintf(`{metadata: {labels: %s, %s},
  spec: {terminationGracePeriodSeconds: 5, %s, volumes: [{name: data, emptyDir: {}}], containers: [%s]}}`, labels, annotated("data"), podSecurity, strings.Join(containers, ",\n"))
}

func statefulSet(name string, replicas int, containers ...string) string {
	return fmt.Sprintf(`{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: %[1]s}, spec: {serviceName: %[1]s, replicas: %[2]d,
selector: {matchLabels: {app: %[1]s}}, template: %[3]s}}`, name, replicas, podTemplate("{app: "+name+"}", containers...))
}

// barePod returns a pod without a controller. The argument more holds extra spec fields, each
// followed by a comma.
func barePod(name, annotations, more string, containers ...string) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s, %s}, spec: {terminationGracePeriodSeconds: 5, %s, %s containers: [%s]}}`,
		name, annotations, podSecurity, more, strings.Join(containers, ",\n"))
}

// resumed returns the number of records that a pod's writer found at startup, or -1 if the writer
// has not logged that yet.
func (s *space) resumed(pod string) int {
	out, err := s.tryLogs(pod, "writer")
	if err != nil {
		return -1
	}
	n := -1
	_, _ = fmt.Sscanf(out, "resumed at %d,", &n)
	return n
}

// waitForResume waits until a pod's writer has started, and returns the number of records that it
// found.
func (s *space) waitForResume(pod string) (n int) {
	s.t.Helper()
	s.until("the writer of "+pod, func() bool { n = s.resumed(pod); return n >= 0 })
	return n
}

// podOf waits for a pod that matches label, is not terminating and is not listed in not. It returns
// the pod's name.
func (s *space) podOf(label string, not ...string) (name string) {
	s.t.Helper()
	s.until("a pod of "+label, func() bool {
		list, err := s.k.core.Pods(s.name).List(s.t.Context(), metav1.ListOptions{LabelSelector: label})
		if err != nil {
			return false
		}
		var names []string
		for _, p := range list.Items {
			if p.DeletionTimestamp == nil && !slices.Contains(not, p.Name) {
				names = append(names, p.Name)
			}
		}
		if len(names) == 0 {
			return false
		}
		name = names[0]
		return true
	})
	return name
}

// TestWorkloadKinds runs its subtests at once in one namespace, so that they share its keepers and its
// deletion.
func TestWorkloadKinds(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	var subtests sync.WaitGroup
	for name, test := range map[string]func(*testing.T, *space){
		"Deployment": testDeployment, "Job": testJob, "BarePod": testBarePod,
	} {
		subtests.Go(func() {
			t.Run(name, func(t *testing.T) { test(t, &space{t: t, k: s.k, name: s.name}) })
		})
	}
	subtests.Wait()
}

// testDeployment checks that a rollout with the strategy Recreate gives the new pod the old pod's
// volume.
func testDeployment(t *testing.T, s *space) {
	s.apply(`{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 1, strategy: {type: Recreate}, selector: {matchLabels: {app: web}},
		template: ` + podTemplate("{app: web}", writerContainer("data")) + `}}`)
	first := s.podOf("app=web")
	s.ready(first)
	require.Zero(t, s.waitForResume(first))
	s.kubectl("rollout", "restart", "deployment/web")
	second := s.podOf("app=web", first)
	s.ready(second)
	require.Positive(t, s.waitForResume(second))
}

// testJob checks that a Job completes even though its sidecar never exits by itself. The second run
// of a CronJob must find the data of the first run.
func testJob(t *testing.T, s *space) {
	spec := `{template: {metadata: {` + annotated("data") + `}, spec: {restartPolicy: Never, ` + podSecurity + `, volumes: [{name: data, emptyDir: {}}], containers: [` +
		writerContainer("data", "-records", `"100"`) + `]}}}`
	s.apply(`{apiVersion: batch/v1, kind: Job, metadata: {name: once}, spec: ` + spec + `}`)
	s.kubectl("wait", "--for=condition=complete", "job/once", "--timeout=240s")
	s.apply(`{apiVersion: batch/v1, kind: CronJob, metadata: {name: nightly}, spec: {schedule: "0 3 1 1 *", jobTemplate: {spec: ` + spec + `}}}`)
	for i, name := range []string{"run-1", "run-2"} {
		s.kubectl("create", "job", "--from=cronjob/nightly", name)
		s.kubectl("wait", "--for=condition=complete", "job/"+name, "--timeout=240s")
		pod := s.podOf("job-name=" + name)
		require.Equal(t, i*100, s.resumed(pod), "records that run %d found", i+1)
	}
}

// testBarePod checks that a pod with two volumes finds its data after it is deleted and recreated,
// and that its init container can use a volume.
func testBarePod(t *testing.T, s *space) {
	pod := barePod("p", annotated("data", "logs"), "initContainers: ["+shell("prepare", "data", "echo prepared >> /data/prepared")+"],",
		writerContainer("data"), shell("other", "logs", "cat /data/mark; echo first > /data/mark; exec tools wait"))
	s.apply(pod)
	s.ready("p")
	require.Zero(t, s.waitForResume("p"))
	require.Equal(t, "prepared\n", s.kubectl("exec", "p", "-c", "writer", "--", "cat", "/data/prepared"))
	require.Equal(t, "1000", strings.TrimSpace(s.kubectl("exec", "p", "-c", "writer", "--", "stat", "-c", "%g", "/data")), "fsGroup")
	s.until("the mark", func() bool {
		out, _ := s.try("exec", "p", "-c", "other", "--", "cat", "/data/mark")
		return out == "first\n"
	})
	s.kubectl("delete", "pod", "p")
	s.apply(pod)
	s.ready("p")
	require.Positive(t, s.waitForResume("p"))
	s.until("the mark", func() bool { return strings.HasPrefix(s.logs("p", "other"), "first\n") })
	require.Equal(t, "prepared\nprepared\n", s.kubectl("exec", "p", "-c", "writer", "--", "cat", "/data/prepared"))
}
