package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/supervisor"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/s3"
	"github.com/remora-storage/remora/tiering/pack"
)

// releasedSharedManifest has the pods db-0, db-1 and db-2, which mount the volume "common".
const releasedSharedManifest = `
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: default}
spec: {replicas: 3}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: common}
spec: {storageClassName: remora-shared, accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: db}
spec:
  replicas: 3
  template:
    spec:
      containers: [{name: app, image: app, volumeMounts: [{name: data, mountPath: /data}]}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: common}}]
`

// TestReleasedSharedVolume gives a released owner a current client. After a kill, the current binary
// opens the volume, and its owner gets a released client.
func TestReleasedSharedVolume(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	old := releasedBinary(t, lastRelease)
	i := startProgram(t, old, filepath.Join(tempDir(t), "dev"), releasedSharedManifest)
	want := i.shareWithClient(programs.Remora, "first")
	require.True(t, i.end(syscall.SIGKILL))
	i.requireIntact()

	i = startProgram(t, programs.Remora, i.dir, releasedSharedManifest)
	require.Equal(t, want, i.sharedInventory(0, "first"))
	i.shareWithClient(old, "second")
	i.stop()
	i.requireIntact()
}

// shareWithClient switches one client of the shared volume to another binary, while its application
// holds a lock and a deleted file. Clients of both versions then populate dir, and must see the same
// inventory, which it returns.
func (i *instance) shareWithClient(binary, dir string) string {
	i.inSync("db-0")
	owner, switched, other := i.sharedOwnerNode(), 1, 2
	if i.pod("db-1").Node == owner {
		switched, other = other, switched
	}
	application := i.inSharedPod(switched,
		"seq 100000 >deleted; exec 3<deleted 4>lock; rm deleted; flock 4; echo open; read go; tail -n 1 <&3").dialog()
	application.expect("open")
	i.upgrade(fmt.Sprint("db-", switched), "--binary", binary).run(time.Minute)
	require.Equal(i.t, "42\n", i.inSharedPod(other, "flock -n -E 42 lock true || echo $?").run(time.Minute))
	application.send("")
	application.expect("100000")
	application.ok(time.Minute)
	i.inSharedPod(other, "flock lock true").run(time.Minute)

	for _, pods := range [][2]int{{switched, other}, {other, switched}} {
		writer, reader := pods[0], pods[1]
		want := i.inSharedPod(writer, fmt.Sprintf(overwriteFile, 20)).run(time.Minute)
		require.Equal(i.t, want, i.inSharedPod(reader, "cksum <file").run(time.Minute))
		i.inSharedPod(writer, fmt.Sprintf(`mkdir -p %s/$N; cd %[1]s/$N; %s worker operations .; sync .`,
			dir, programs.Self)).run(time.Minute)
	}
	for _, pods := range [][2]int{{switched, other}, {other, switched}} { // only a current reader sees every change
		if reader := pods[1]; (reader == switched) == (binary == programs.Remora) {
			i.worker("", "share-changes", i.mount(fmt.Sprint("db-", pods[0])), i.mount(fmt.Sprint("db-", reader))).run(time.Minute)
		}
	}
	inventory := i.sharedInventory(other, dir)
	require.Equal(i.t, inventory, i.sharedInventory(switched, dir))
	require.Equal(i.t, owner, i.sharedOwnerNode(), "the owner has moved, so the versions may not have been mixed")
	return inventory
}

func (i *instance) sharedOwnerNode() string {
	o, err := authority.Files{Dir: filepath.Join(i.dir, "volumes", "default")}.Get(i.t.Context(), "common")
	require.NoError(i.t, err)
	require.NotEmpty(i.t, o.OwnerNode)
	return o.OwnerNode
}

// sharedInventory lists what both writers of shareWithClient have created, as a pod sees it.
func (i *instance) sharedInventory(pod int, dir string) string {
	return i.inSharedPod(pod, fmt.Sprintf(`for n in 1 2; do %s worker inventory "$PWD/%s/$n"; done`,
		programs.Self, dir)).run(time.Minute)
}

// TestReleasedStandbyCatalog checks that the active site can change its version in both directions.
// The current binary then promotes another site from the release's catalog, which fences the release.
func TestReleasedStandbyCatalog(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	old := releasedBinary(t, lastRelease)
	b, manifest := newLocalBucket(t), smallWithClass("{replicas: 1, ship: 1s, standby: {lease: 10s}}")
	east := startProgram(t, old, filepath.Join(tempDir(t), "east"), manifest, b.flag)
	monday := east.inVolume(fmt.Sprintf(overwriteFile, 48))
	east.mustRun("snapshot", "create", "data-db-0", "--name", "monday", "--dir", east.dir)

	dir, key := filepath.Join(tempDir(t), "west"), filepath.Join(east.dir, "keys", "default", "data-db-0.key")
	promote := func(force bool) *child {
		return east.program("", localCredentials, programs.Remora, "standby", "promote", "data-db-0",
			fmt.Sprint("--force=", force), "--dir", dir, "--key", key, b.flag).start()
	}
	refusal := promote(false)
	require.Error(t, refusal.wait(time.Minute))
	require.Contains(t, refusal.out.String(), "was not demoted")

	var shipped string
	for n, binary := range []string{programs.Remora, old} {
		east.upgrade("db-0", "--binary", binary).run(time.Minute)
		shipped = east.inVolume(fmt.Sprintf(overwriteFile, 2-n))
		east.waitForShippedLog(time.Now())
	}
	promote(true).ok(time.Minute)
	require.Contains(t, east.inVolume("mkdir late 2>&1 || true"), "Input/output error")

	west := startProgram(t, programs.Remora, dir, manifest, b.flag)
	require.Equal(t, shipped, west.inVolume(readFile+"; mkdir new; sync ."))
	west.waitForShippedLog(time.Now())
	west.mustRun("bucket", "verify", "data-db-0", "--dir", dir)
	west.requireRestores(b, "", monday, "data-db-0@monday")
}

// TestReleasedLocalBucket serves one directory with the released, the current and again the released
// `remora bucket serve`. Each server is killed, and the next must have the same objects.
func TestReleasedLocalBucket(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	old := releasedBinary(t, lastRelease)
	server := newBucketServer(t)
	b, manifest := &localBucket{flag: server.flag()}, smallWithClass("{replicas: 1}")
	server.switchTo(old)
	i := startProgram(t, old, filepath.Join(tempDir(t), "dev"), manifest, b.flag)
	for n, next := range []string{programs.Remora, old} {
		name := fmt.Sprint("snapshot-", n)
		sum := i.inVolume(fmt.Sprintf(overwriteFile, 48>>n))
		i.mustRun("snapshot", "create", "data-db-0", "--name", name, "--dir", i.dir)
		i.stop()
		want := server.objects()
		server.switchTo(next)
		require.Equal(t, want, server.objects(), next)
		i.mustRun("bucket", "verify", "data-db-0", "--dir", i.dir, b.flag) // client and server differ
		i.requireRestores(b, "", sum, "data-db-0@"+name)
		if next != old {
			i = startProgram(t, next, i.dir, manifest, b.flag)
		}
	}
}

// bucketServer runs `remora bucket serve` on one directory and address.
type bucketServer struct {
	*instance
	address string
	process *child
}

func newBucketServer(t *testing.T) *bucketServer {
	// The socket does not listen. It keeps parallel tests from taking the port between two servers.
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	require.NoError(t, err)
	t.Cleanup(func() { _ = syscall.Close(fd) })
	require.NoError(t, syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	require.NoError(t, syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	bound, err := syscall.Getsockname(fd)
	require.NoError(t, err)
	return &bucketServer{instance: withoutSupervisor(t), address: fmt.Sprint("127.0.0.1:", bound.(*syscall.SockaddrInet4).Port)}
}

func (s *bucketServer) flag() string { return "--bucket=" + s.url() }

func (s *bucketServer) url() string { return "http://" + s.address + "/local" }

// switchTo kills the running server, if there is one, and starts that of the given binary.
func (s *bucketServer) switchTo(binary string) {
	if s.process != nil {
		s.process.kill()
	}
	s.process = s.program("", localCredentials, binary, "bucket", "serve", "--dir", s.dir, "--listen", s.address).start()
	s.process.awaitLog("serving the bucket")
}

// objects returns the size, ETag and checksum of each object. A restore alone would not notice a
// misread header, because the server then serves the content without a checksum.
func (s *bucketServer) objects() map[string]bucket.Info {
	client, err := s3.New(s3.Config{URL: s.url(), AccessKey: "access", SecretKey: "secret"})
	require.NoError(s.t, err)
	all := map[string]bucket.Info{}
	require.NoError(s.t, bucket.New(client, bucket.Config{}).List(s.t.Context(), pack.Volumes, func(o bucket.Object) {
		all[o.Key], err = client.Head(s.t.Context(), o.Key)
		require.NoError(s.t, err)
		require.True(s.t, all[o.Key].Summed, "%s has no checksum", o.Key)
	}))
	require.NotEmpty(s.t, all)
	return all
}

// withoutSupervisor returns an instance that has only a directory, for running child processes.
func withoutSupervisor(t *testing.T) *instance {
	return &instance{t: t, dir: tempDir(t), out: &supervisor.Output{}}
}

// awaitLog waits until the output of a running server contains text.
func (c *child) awaitLog(text string) {
	c.t.Helper()
	for deadline := time.After(startLimit); !strings.Contains(c.out.String(), text); {
		select {
		case <-time.After(10 * time.Millisecond):
		case <-c.done:
			require.FailNow(c.t, "process exited", "%s: %v\n%s", c.name, c.err, c.out.String())
		case <-deadline:
			require.FailNow(c.t, "timed out", "%s did not log %q:\n%s", c.name, text, c.out.String())
		}
	}
}
