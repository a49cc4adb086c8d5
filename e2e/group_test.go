package e2e

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
)

var groupRounds = flag.Int("groups", 10, "number of snapshot groups that TestGroupsAgree restores")

// groupBucket skips the test unless it can mount volumes, and returns the --bucket flag of an
// in-memory bucket.
func groupBucket(t *testing.T) string {
	needRoot(t)
	return memoryBucket(t)
}

// remoraOutput runs a remora command on the instance's dev directory and returns its output
// followed by its error.
func (i *instance) remoraOutput(args ...string) string {
	out, err := i.supervised.Command(2*time.Minute, append(args, "--dir", i.dir)...)
	return fmt.Sprint(string(out), err)
}

// TestGroupsAgree checks that group snapshots are consistent across volumes. Two databases in two
// pods count alternately: each commits a number, then sends the next number to the other. Their
// highest numbers always differ by one, so they must also do so in every group snapshot.
func TestGroupsAgree(t *testing.T) {
	longtest.Skip(t)
	withBucket := groupBucket(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), statefulSet(2, "1Gi"), withBucket)
	query := func(dir, sql string) string {
		return i.program("", nil, "sqlite3", "-cmd", ".timeout 60000", dir+"/db", sql).run(2 * time.Minute)
	}
	for _, pod := range []string{"db-0", "db-1"} {
		query(i.mount(pod), `pragma journal_mode=wal; create table t (n integer primary key); create view message as
			select 'insert into t values (' || (max(n) + 1) || '); select * from message;' from t`)
	}
	talk := i.program("", nil, "sh", "-c", `mkfifo "$0"; exec 3<>"$0"
		echo 'insert into t values (1); select * from message;' >&3
		sqlite3 -cmd '.timeout 60000' "$1/db" <&3 | sqlite3 -cmd '.timeout 60000' "$2/db" >&3`,
		filepath.Join(tempDir(t), "pipe"), i.mount("db-0"), i.mount("db-1")).start()
	require.Eventually(t, func() bool { return query(i.mount("db-1"), "select 1 from t limit 1") != "" },
		time.Minute, 10*time.Millisecond)
	// Many commits would fit into this delay if the snapshot did not pause writes.
	i.delayRequests("db-1", 30*time.Millisecond)
	var held []time.Duration
	for n := range *groupRounds {
		output := i.remoraOutput("snapshot", "group", "create", fmt.Sprint("g", n), "--volume=data")
		require.Contains(t, output, "at most ")
		d, err := time.ParseDuration(regexp.MustCompile(`at most (\S+)`).FindStringSubmatch(output)[1])
		require.NoError(t, err)
		held = append(held, d)
	}
	talk.kill()
	i.stop()

	points := map[int]bool{}
	for first := 0; first < *groupRounds; first += 5 {
		pod, end := fmt.Sprint("copy", first), min(first+5, *groupRounds)
		i = start(t, i.dir, podRestoringGroups(pod, first, end), withBucket)
		for n := first; n < end; n++ {
			var highest [2]int
			for db := range highest {
				output := query(filepath.Join(i.dir, "pods", pod, fmt.Sprintf("g%d-%d", n, db)),
					"pragma integrity_check; select max(n), count(*) = (max(n) + 1) / 2 from t")
				_, err := fmt.Sscanf(output, "ok\n%d|1", &highest[db])
				require.NoError(t, err, output)
			}
			require.InDelta(t, highest[0], highest[1], 1, "group %d", n)
			points[highest[0]] = true
		}
		i.stop()
	}
	require.Greater(t, len(points), *groupRounds/2, "the databases must commit between snapshots")
	slices.Sort(held)
	t.Logf("%d consistent groups, at %d distinct points in %d commits; write pause: median %v, maximum %v",
		len(held), len(points), slices.Max(slices.Collect(maps.Keys(points))), held[len(held)/2], slices.Max(held))
}

// delayRequests delays the API requests to a pod's sidecar, to simulate a distant node.
func (i *instance) delayRequests(pod string, by time.Duration) {
	socket, moved := filepath.Join(i.dir, "run", pod, "sidecar.sock"), filepath.Join(i.dir, "moved.sock")
	require.NoError(i.t, os.Rename(socket, moved))
	l, err := net.Listen("unix", socket)
	require.NoError(i.t, err)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: pod})
	proxy.Transport = &http.Transport{DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			time.Sleep(by)
			return new(net.Dialer).DialContext(ctx, "unix", moved)
		}}
	server := &http.Server{Handler: proxy}
	go func() { _ = server.Serve(l) }()
	i.t.Cleanup(func() { _ = server.Close() })
}

// podRestoringGroups returns the manifest of a pod that restores the group snapshots gN, for N from
// first up to but excluding end. Each group is restored into the volumes gN-0 and gN-1.
func podRestoringGroups(pod string, first, end int) string {
	var names, annotations, mounts []string
	for n := first; n < end; n++ {
		for db := range 2 {
			name := fmt.Sprintf("g%d-%d", n, db)
			names, mounts = append(names, name), append(mounts, fmt.Sprintf("{name: %s, mountPath: /%[1]s}", name))
			annotations = append(annotations,
				fmt.Sprintf("%s.remora.dev/size: 1Gi, %[1]s.remora.dev/from: data-db-%d@g%d", name, db, n))
		}
	}
	return fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata: {name: %s, annotations: {remora.dev/volumes: %q, %s}}
spec: {containers: [{name: app, image: app, volumeMounts: [%s]}]}
`, pod, strings.Join(names, ","), strings.Join(annotations, ", "), strings.Join(mounts, ", "))
}

// TestScheduleAndRecovery checks that a SnapshotSchedule runs its hooks and applies its retention
// policy. A new machine that has only the bucket and the recovery key must then be able to restore
// the pods with one annotation.
func TestScheduleAndRecovery(t *testing.T) {
	longtest.Skip(t)
	withBucket, key := groupBucket(t), filepath.Join(tempDir(t), "recovery.key")
	i := start(t, filepath.Join(tempDir(t), "dev"), statefulSet(1, "1Gi"))
	public, err := i.supervised.Command(time.Minute, "key", "new", key)
	require.NoError(t, err)
	_, err = i.supervised.Command(time.Minute, "key", "new", key)
	require.Error(t, err, "an existing key must not be overwritten")
	i.stop()
	manifest := statefulSet(2, "1Gi") + `---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: default}
spec:
  replicas: 1
  snapshots: {keep: 1}
  bucket:
    recoveryKey: ` + string(public)
	scheduled := manifest + `---
apiVersion: remora.dev/v1alpha1
kind: SnapshotSchedule
metadata: {name: often}
spec:
  schedule: "@every 1s"
  volumes: [data]
  keep: {last: 2}
  hooks:
    before: [{command: [sh, -c, "echo $POD_NAME >data/locked"]}]
    after: [{command: [rm, -f, data/locked]}]
`
	refuses := func(manifest, why string) {
		file := filepath.Join(tempDir(t), "refused.yaml")
		require.NoError(t, os.WriteFile(file, []byte(manifest), 0o600))
		require.Contains(t, i.remoraOutput("dev", withBucket, "-f", file), why)
	}
	refuses(scheduled, "add --allow-hooks")
	i = start(t, i.dir, scheduled, withBucket, "--allow-hooks")
	create := func(args ...string) string {
		return i.remoraOutput(append([]string{"snapshot", "group", "create", "monday", "--volume=data"}, args...)...)
	}
	require.Contains(t, create("--before=sleep 600", "--hook-timeout=1s"), "timed out after 1s")
	require.Contains(t, create("--before=echo no >&2; false", "--after=touch data/after"), `exit status 1; output: "no"`)
	require.FileExists(t, filepath.Join(i.mount("db-1"), "after"))
	require.Contains(t, create("--before=echo $POD_NAME >data/name", "--after=rm data/name"), "consistency: Application")
	require.Contains(t, create(), "a snapshot with this name already exists")
	require.Contains(t, i.remoraOutput("snapshot", "create", "data-db-0"), "sent",
		"the class's retention must ignore group snapshots")
	require.Contains(t, i.remoraOutput("snapshot", "create", "data-db-0", "--name=monday"), "belongs to a snapshot group")
	require.Contains(t, i.remoraOutput("snapshot", "group", "create", "hangup", "--volume=data-db-0",
		"--before=kill -HUP $PPID; sleep 5", "--after=touch data/hangup"), "hangup")
	require.FileExists(t, filepath.Join(i.mount("db-0"), "hangup"))
	seen := map[string]bool{}
	require.Eventually(t, func() bool {
		names := regexp.MustCompile(`often-\S+`).FindAllString(i.remoraOutput("snapshot", "group", "list"), -1)
		for _, name := range names {
			seen[name] = true
		}
		return len(seen) > 3 && len(names) == 2
	}, 2*time.Minute, 300*time.Millisecond)
	i.stop()

	from := func(value string) string {
		return strings.Replace(manifest, "annotations:", "annotations:\n        data.remora.dev/from: '"+value+"'", 1)
	}
	lost := i.dir
	i.dir = filepath.Join(tempDir(t), "other")
	refuses(from("@monday"), "recover it with remora key recover")
	require.Contains(t, i.remoraOutput("key", "recover", key, withBucket), "keys/default/data-db-1@")
	refuses(from("@sunday"), "has no group sunday")
	refuses(strings.Replace(from("@monday"), "name: db}", "name: db, namespace: bank}", 1),
		"can only be restored in its own namespace")
	there := start(t, i.dir, from("@monday"), withBucket)
	i.dir = lost
	for _, pod := range []string{"db-0", "db-1"} {
		name, err := os.ReadFile(filepath.Join(there.mount(pod), "name"))
		require.NoError(t, err)
		require.Equal(t, pod+"\n", string(name))
		require.NoFileExists(t, filepath.Join(there.mount(pod), "locked"), "hooks of two snapshots must not overlap")
	}
	require.NoError(t, os.Remove(filepath.Join(there.mount("db-0"), "name")))
	require.Eventually(t, func() bool {
		return strings.Contains(there.remoraOutput("snapshot", "group", "delete", "monday"), "monday is deleted")
	}, time.Minute, 200*time.Millisecond, "the lazy restores release their pins")
	there.stop()
	there.startAgain()
	require.NoFileExists(t, filepath.Join(there.mount("db-0"), "name"), "a volume must be restored only once")
	there.stop()
}

// TestRestoreWithWrongMode restores a block snapshot into a file-mode volume. The rejected restore
// must create no volume, so that a corrected manifest works.
func TestRestoreWithWrongMode(t *testing.T) {
	longtest.Skip(t)
	withBucket := groupBucket(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), withFS(statefulSet(1, "1Gi"), "ext4"), withBucket)
	require.NoError(t, os.WriteFile(filepath.Join(i.mount("db-0"), "file"), nil, 0o600))
	require.Contains(t, i.remoraOutput("snapshot", "group", "create", "monday", "--volume=data"), "data-db-0@1")
	i.stop()
	manifest := strings.NewReplacer("name: db}", "name: copy}",
		"annotations:", "annotations:\n        data.remora.dev/from: data-db-0@monday").Replace(statefulSet(1, "1Gi"))
	i.sidecarFails("copy-0", manifest, withBucket, "the snapshot contains ext4, but the pod requests files")
	i = start(t, i.dir, withFS(manifest, "ext4"), withBucket)
	require.FileExists(t, filepath.Join(i.mount("copy-0"), "file"))
	i.stop()
}

// TestPartialGroupRestore checks that a pod never starts with volumes from two different points in
// time. It covers a restore that fails at the second volume, and a second volume that is deleted
// later.
func TestPartialGroupRestore(t *testing.T) {
	longtest.Skip(t)
	var lost atomic.Value // packs with this key prefix appear to be missing
	objects := faulty.New()
	withBucket := bucketOf(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if prefix, _ := lost.Load().(string); prefix != "" && strings.Contains(r.URL.Path, prefix) {
			// Produce a proper S3 404 response. A bare 404 would be treated as an outage.
			r.URL.Path += "-lost"
		}
		objects.ServeHTTP(w, r)
	}))
	i := start(t, filepath.Join(tempDir(t), "dev"), statefulSet(2, "1Gi"), withBucket)
	for _, name := range []string{"g0", "g1"} {
		require.Contains(t, i.remoraOutput("snapshot", "group", "create", name, "--volume=data"), "data-db-1@")
	}
	i.stop()
	fileOf := func(volume string) string { return filepath.Join(i.dir, "volumes", "default", volume+".json") }
	objectOf := func(volume string) (o v1alpha1.Volume) {
		if text, err := os.ReadFile(fileOf(volume)); err == nil {
			require.NoError(t, json.Unmarshal(text, &o))
		}
		return o
	}
	both := podRestoringGroups("copy", 0, 1)
	tooSmall := strings.Replace(both, "g0-1.remora.dev/size: 1Gi", "g0-1.remora.dev/size: 100Mi", 1)
	i.sidecarFails("copy", tooSmall, withBucket, "the snapshot is larger than the volume")
	require.Empty(t, objectOf("g0-0-copy").Members, "no volume may be restored unless all can be")

	lost.Store(objectOf("data-db-1").UID + "/pack/")
	i.sidecarFails("copy", both, withBucket, "object not found")
	require.Equal(t, v1alpha1.VolumeBootstrapping, objectOf("g0-0-copy").Phase, "restored, and not yet opened")
	lost.Store("")
	later := strings.ReplaceAll(both, "@g0", "@g1")
	i.sidecarFails("copy", later, withBucket, "would be inconsistent with another volume of the pod")
	require.Empty(t, objectOf("g0-1-copy").Members)
	start(t, i.dir, both, withBucket).stop()
	i = start(t, i.dir, later, withBucket)
	require.Eventually(t, func() bool { return strings.Contains(fmt.Sprint(i.out), "volume is not restored") },
		time.Minute, 50*time.Millisecond)
	i.stop()

	require.NoError(t, os.Remove(fileOf("g0-1-copy")))
	i.sidecarFails("copy", both, withBucket, "g0-0-copy has been in use since")
	require.Empty(t, objectOf("g0-1-copy").Members)
	alone := strings.Replace(both, ", g0-0.remora.dev/from: data-db-0@g0", "", 1)
	start(t, i.dir, alone, withBucket).stop()
	require.Equal(t, "data-db-1@g0", objectOf("g0-1-copy").RestoredFrom)
}

// sidecarFails runs `remora dev` on the instance's dev directory until the pod's log contains text,
// then stops it.
func (i *instance) sidecarFails(pod, manifest, flag, text string) {
	refused := i.program("", os.Environ(), programs.Remora, "dev", flag, "-f", "-", "--dir", i.dir)
	refused.input(manifest).start()
	require.Eventually(i.t, func() bool {
		log, _ := os.ReadFile(filepath.Join(i.dir, "logs", pod+".log"))
		return strings.Contains(string(log), text)
	}, time.Minute, 50*time.Millisecond, text)
	require.NoError(i.t, refused.cmd.Process.Signal(os.Interrupt))
	_ = refused.wait(time.Minute) // the exit status may report the failed sidecar
}
