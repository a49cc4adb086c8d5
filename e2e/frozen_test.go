package e2e

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
)

// switchableBucket is like memoryBucket, but the bucket responds with status 503 while unavailable
// is set. The counter refused counts those responses.
func switchableBucket(t *testing.T) (flag string, unavailable *atomic.Bool, refused *atomic.Int64) {
	objects, unavailable, refused := faulty.New(), &atomic.Bool{}, &atomic.Int64{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if unavailable.Load() {
			refused.Add(1)
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		objects.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	t.Setenv("AWS_ACCESS_KEY_ID", "access")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	return "--bucket=" + server.URL + "/volumes", unavailable, refused
}

func (i *instance) takeSnapshot(name string) string {
	return i.commandOutput("snapshot", "create", "data-db-0", "--name", name, "--no-wait")
}

// awaitStored waits until exactly n snapshots are stored in the bucket, and returns the snapshot
// list.
func (i *instance) awaitStored(n int) (list string) {
	require.Eventually(i.t, func() bool {
		list = i.commandOutput("snapshot", "list", "data-db-0")
		return strings.Count(list, "stored") == n
	}, 2*time.Minute, 200*time.Millisecond, "%s", i.out)
	return list
}

// TestSnapshotsWaitForTheBucket checks that four snapshots can be taken during a bucket outage, and
// that the fifth is rejected. The pending snapshots must survive a SIGKILL and a pod restart, and
// must be uploaded with their original content.
func TestSnapshotsWaitForTheBucket(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	bucket, unavailable, _ := switchableBucket(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), withClass("{replicas: 3}"), bucket)
	i.inSync("db-0")
	unavailable.Store(true)
	require.Contains(t, i.takeSnapshot("12"), "must not be a number or latest")
	sums := map[string]string{}
	for _, name := range []string{"a", "b", "c", "d"} {
		sums[name] = i.inVolume("dd if=/dev/urandom of=file bs=1M count=2 conv=notrunc status=none; cksum <file")
		require.Contains(t, i.takeSnapshot(name), "data-db-0@"+name+" was taken")
	}
	require.Contains(t, i.takeSnapshot("e"), "(the limit is 4); retry when a has been uploaded")
	require.Contains(t, i.commandOutput("snapshot", "delete", "data-db-0@b"), "is deleted")
	delete(sums, "b")
	require.Contains(t, i.takeSnapshot("a"), "choose another name")
	compare := func() {
		for name, sum := range sums {
			require.Equal(t, sum, i.inVolume("cksum <.snapshots/"+name+"/file"), name)
		}
	}
	i.inVolume("rm file; sync .")
	i.killSidecar("db-0")
	i.inVolume("head -c 4M /dev/urandom >other; sync other")
	compare()
	i.dev("restart-pod", "db-0").run(2 * time.Minute)
	unavailable.Store(false)
	require.Regexp(t, `(?s) a\n.* c\n.* d\n`, i.awaitStored(3))
	compare()
	i.stop()
}

// TestSnapshotDirectory recovers deleted files with cp from the volume's .snapshots directory, and
// reads them through `remora bucket mount` without the volume.
func TestSnapshotDirectory(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	bucket, unavailable, refused := switchableBucket(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), withClass("{replicas: 1}"), bucket)
	i.inVolume("until [ ! -e .snapshots ]; do :; done; echo mine >.snapshots")
	const archive = "tar -c --sort=name dir | cksum"
	sum := i.inVolume(`mkdir -p dir/sub; head -c 3000000 /dev/urandom >dir/file; truncate -s 5M dir/file; echo a >dir/small
		ln dir/small dir/sub/link; ln -s small dir/symlink; for n in $(seq 200); do : >dir/sub/$n; done; ` + archive)
	i.takeSnapshot("first")
	i.awaitStored(1)
	require.Equal(t, "mine\nfirst\n", i.inVolume("cat .snapshots; rm -r .snapshots dir; ls -A; ls .snapshots"))

	// The volume must stay responsive while more readers wait for the bucket than the sidecar has
	// workers.
	i.inVolume("ls -l .snapshots/first/dir")
	readers := i.program("", nil, "sh", "-ec", "cd "+i.mount("db-0")+`/.snapshots/first/dir; echo in; read go
		for n in $(seq 12); do dd if=file of=/dev/null bs=4k skip=$n count=1 iflag=direct status=none & all="$all $!"; done
		for pid in $all; do wait $pid; done`).dialog()
	readers.expect("in")
	unavailable.Store(true)
	readers.send("go")
	require.Eventually(t, func() bool { return refused.Load() > 2 }, time.Minute, time.Millisecond)
	i.inVolume("echo new >new; sync new")
	i.killSidecar("db-0")
	unavailable.Store(false)
	readers.ok(time.Minute)

	require.Equal(t, sum, i.inVolume("cp -a .snapshots/1/dir .; "+archive))
	for _, change := range []string{"rm $d/file", "tee -a $d/small <new", "touch $d/x", "rmdir .snapshots/first",
		"chmod 0 $d", "mv new $d", "mv $d/file .", "ln $d/file x", "cp new $d/file"} {
		require.Contains(t, i.inVolume("d=.snapshots/first/dir; ! LC_ALL=C "+change+" 2>&1"), "Read-only", change)
	}
	i.takeSnapshot("second")
	require.Equal(t, "first\nsecond\n", i.inVolume("ls .snapshots; [ ! -e .snapshots/third ]"))
	require.Equal(t, "own\n", i.inVolume("mkdir -p x/own; mv -T x .snapshots; ls .snapshots"))
	i.stop()

	dir := tempDir(t)
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_FORCE|syscall.MNT_DETACH) })
	mount := i.program("", os.Environ(), programs.Remora, "bucket", "mount", "data-db-0", dir, bucket,
		"--dir", filepath.Join(dir, "none"), "--key", filepath.Join(i.dir, "keys", "default", "data-db-0.key")).dialog()
	mount.expect("The snapshots of data-db-0 are in " + dir + ". Press Ctrl-C to unmount.")
	require.Equal(t, sum, i.program("", nil, "sh", "-ec", "cd "+dir+"/first; "+archive).run(time.Minute))
	require.NoError(t, mount.cmd.Process.Signal(syscall.SIGHUP))
	mount.ok(time.Minute)
	require.NoError(t, os.Remove(dir), "the directory must be unmounted")
}

// TestHeldWrites tests holds, which pause a volume's writes for a snapshot. A write that starts
// during a hold must not be in the snapshot, and an expired hold must not produce a snapshot.
func TestHeldWrites(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), withClass("{replicas: 1}"), memoryBucket(t))
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(i.dir, "run", "db-0", "sidecar.sock"))
		}}}
	post := func(path string, code int) string {
		r, err := client.Post("http://sidecar/snapshots"+path+"&volume=data-db-0", "", nil)
		require.NoError(t, err)
		defer r.Body.Close()
		var response struct{ Hold, Error string }
		require.NoError(t, json.NewDecoder(r.Body).Decode(&response))
		require.Equal(t, code, r.StatusCode, response.Error)
		return response.Hold
	}
	post("/hold?limit=1h", http.StatusBadRequest)
	began, hold := time.Now(), post("/hold?limit=300ms", http.StatusOK)
	i.inVolume("echo before >file")
	require.GreaterOrEqual(t, time.Since(began), 300*time.Millisecond)
	post("?name=late&hold="+hold, http.StatusConflict)

	hold = post("/hold?limit=30s", http.StatusOK)
	post("/hold?limit=1s", http.StatusConflict)
	writer := i.program("", nil, "sh", "-ec", "cd "+i.mount("db-0")+"; cat file; echo after >file").dialog()
	writer.expect("before")
	post("?name=held&hold="+hold, http.StatusOK)
	writer.ok(time.Minute)
	require.Equal(t, "held\nbefore\nafter\n", i.inVolume("ls .snapshots; cat .snapshots/held/file file"))
	i.stop()
}
