package e2e

import (
	"crypto/rand"
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
)

// restoreFixture is a stopped remora dev whose volume data-db-0 has one snapshot. The first pack
// holds only content of the file "large"; the file "small" is in a later pack.
type restoreFixture struct {
	*instance
	bucket   string // the --bucket flag
	small    []byte
	packLost atomic.Bool // if set, the first pack appears to be missing
}

func newRestoreFixture(t *testing.T) *restoreFixture {
	needRoot(t)
	f, objects := &restoreFixture{small: []byte(strings.Repeat(rand.Text(), 1000))}, faulty.New()
	f.bucket = bucketOf(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f.packLost.Load() && strings.HasSuffix(r.URL.Path, "/pack/1-0") {
			r.URL.Path += "-lost"
		}
		objects.ServeHTTP(w, r)
	}))
	f.instance = start(t, filepath.Join(tempDir(t), "dev"), statefulSet(1, "1Gi"), f.bucket)
	large := make([]byte, 20<<20)
	_, _ = rand.Read(large)
	require.NoError(t, os.WriteFile(filepath.Join(f.mount("db-0"), "large"), large, 0o644))
	require.NoError(t, os.WriteFile(filepath.Join(f.mount("db-0"), "small"), f.small, 0o644))
	require.Contains(t, f.remoraOutput("snapshot", "create", "data-db-0"), "data-db-0@1")
	f.stop()
	return f
}

// workload returns the manifest of a pod NAME-0 whose volume has the given extra annotations.
func (f *restoreFixture) workload(name string, annotations ...string) string {
	more := "annotations:"
	for _, a := range annotations {
		more += "\n        data.remora.dev/" + a
	}
	return strings.NewReplacer("name: db}", "name: "+name+"}", "annotations:", more).Replace(statefulSet(1, "1Gi"))
}

// refusal returns the error with which remora dev refuses a manifest.
func (f *restoreFixture) refusal(manifest string) string {
	file := filepath.Join(tempDir(f.t), "refused.yaml")
	require.NoError(f.t, os.WriteFile(file, []byte(manifest), 0o600))
	out := f.remoraOutput("dev", f.bucket, "-f", file)
	require.Contains(f.t, out, "its restore is not finished")
	return out
}

// follow runs the remora command that message recommends after the words in after.
func (f *restoreFixture) follow(message, after string) {
	m := regexp.MustCompile(after + "[^`]*`remora ([^`]*)`").FindStringSubmatch(message)
	require.NotNil(f.t, m, message)
	out, err := f.supervised.Command(time.Minute, strings.Fields(m[1])...)
	require.NoError(f.t, err, string(out))
}

// requireFiles starts a workload, and checks the names in the root of its volume.
func (f *restoreFixture) requireFiles(name string, annotations []string, want ...string) {
	i := start(f.t, f.dir, f.workload(name, annotations...), f.bucket)
	defer i.stop()
	entries, err := os.ReadDir(i.mount(name + "-0"))
	require.NoError(f.t, err)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
		content, err := os.ReadFile(filepath.Join(i.mount(name+"-0"), e.Name()))
		require.NoError(f.t, err)
		if e.Name() == "small" {
			require.Equal(f.t, f.small, content)
		}
	}
	require.ElementsMatch(f.t, want, names)
}

// TestUnfinishedRestoreBlocksItsPod follows each piece of advice that the refusal gives.
func TestUnfinishedRestoreBlocksItsPod(t *testing.T) {
	longtest.Skip(t)
	f := newRestoreFixture(t)
	f.packLost.Store(true)
	for _, to := range []string{"data-resumed-0", "data-aborted-0"} {
		require.Contains(t, f.remoraOutput("restore", "data-db-0", "--to", to, f.bucket), `"/large" bytes 0-`)
	}
	require.Contains(t, f.remoraOutput("restore", "data-db-0", "--to", "data-lossy-0", f.bucket, "--accept-data-loss"),
		"exit status 3")
	f.requireFiles("lossy", nil, "large.remora-damaged", "small", "REMORA-DATA-LOSS.txt")
	f.packLost.Store(false)
	f.follow(f.refusal(f.workload("resumed")), "resume it with")
	f.requireFiles("resumed", nil, "large", "small")
	f.follow(f.refusal(f.workload("aborted")), "to discard it")
	f.requireFiles("aborted", nil)
}

// TestUnfinishedFromBlocksItsPod checks that removing the "from" annotation after a failed restore
// does not let the pod start with an empty volume.
func TestUnfinishedFromBlocksItsPod(t *testing.T) {
	longtest.Skip(t)
	f := newRestoreFixture(t)
	const from = "from: data-db-0@1"
	f.packLost.Store(true)
	const full = "---\napiVersion: remora.dev/v1alpha1\nkind: VolumeClass\nmetadata: {name: default}\nspec: {replicas: 1, restore: full}\n"
	for _, name := range []string{"lossy", "aborted"} {
		f.sidecarFails(name+"-0", f.workload(name, from)+full, f.bucket, "data.remora.dev/accept-data-loss")
		require.Contains(t, f.refusal(f.workload(name)), `data.remora.dev/from: "data-db-0@1"`)
	}
	f.requireFiles("lossy", []string{from, `accept-data-loss: "true"`},
		"large.remora-damaged", "small", "REMORA-DATA-LOSS.txt")
	f.follow(f.refusal(f.workload("aborted")), "to discard it")
	f.requireFiles("aborted", nil)
	staged, err := filepath.Glob(filepath.Join(f.dir, "nodes/*/*/*/restoring-*"))
	require.NoError(t, err)
	require.Empty(t, staged)
}

// TestPointInTimeWithLostPack restores a base snapshot that has lost a pack, plus the log shipped
// after it. Ranges that the log overwrote must not be reported as lost, and the recommended command
// must restore the same point in time.
func TestPointInTimeWithLostPack(t *testing.T) {
	longtest.Skip(t)
	f := newRestoreFixture(t)
	i := start(t, f.dir, withClass("{replicas: 1, ship: 1s}"), f.bucket)
	i.waitForShippedLog(time.Time{})
	file, err := os.OpenFile(filepath.Join(i.mount("db-0"), "large"), os.O_WRONLY|os.O_SYNC, 0)
	require.NoError(t, err)
	written := time.Now()
	_, err = file.Write(f.small[:8192])
	require.NoError(t, errors.Join(err, file.Close()))
	i.waitForShippedLog(written)
	i.stop()

	f.packLost.Store(true)
	failed := f.remoraOutput("restore", "data-db-0", "--to", "data-copy-0", f.bucket)
	require.Contains(t, failed, `"/large" bytes 8192-`)
	require.Contains(t, failed, "remora restore data-db-0 --at ")
	command := regexp.MustCompile("listed ranges, run `remora ([^`]*)`").FindStringSubmatch(failed)
	out, err := f.supervised.Command(time.Minute, strings.Fields(command[1])...)
	require.ErrorContains(t, err, "exit status 3", string(out))
	i = start(t, f.dir, strings.Replace(f.workload("copy"), "1Gi", "20Gi", 1), f.bucket)
	content, err := os.ReadFile(filepath.Join(i.mount("copy-0"), "large.remora-damaged"))
	require.NoError(t, err)
	require.Equal(t, slices.Concat(f.small[:8192], make([]byte, 8192)), content[:16384])
	i.stop()
}

// TestBucketMountLogsNothing checks that `remora bucket mount` logs no warning when a file is read
// with the largest request size.
func TestBucketMountLogsNothing(t *testing.T) {
	longtest.Skip(t)
	f, dir := newRestoreFixture(t), tempDir(t)
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_FORCE|syscall.MNT_DETACH) })
	log := filepath.Join(tempDir(t), "stderr")
	mount := f.program("", os.Environ(), "sh", "-c", `exec "$@" 2>"$0"`, log,
		programs.Remora, "bucket", "mount", "data-db-0", dir, f.bucket, "--dir", f.dir).dialog()
	mount.expect("The snapshots of data-db-0 are in " + dir + ". Press Ctrl-C to unmount.")
	f.program("", nil, "dd", "if="+dir+"/1/large", "of=/dev/null", "bs=4M", "iflag=direct").run(time.Minute)
	require.NoError(t, mount.cmd.Process.Signal(syscall.SIGTERM))
	mount.ok(time.Minute)
	logged, err := os.ReadFile(log)
	require.NoError(t, err)
	require.Empty(t, string(logged))
}

// TestSidecarGetsBucketSettings configures the bucket credentials through HOME and a profile, and
// the CA through a relative path. The supervisor must resolve both, because the sidecar runs in a
// different environment.
func TestSidecarGetsBucketSettings(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	server, dir := httptest.NewTLSServer(faulty.New()), tempDir(t)
	t.Cleanup(server.Close)
	t.Chdir(dir)
	require.NoError(t, os.MkdirAll("home/.aws", 0o700))
	require.NoError(t, os.WriteFile("home/.aws/credentials",
		[]byte("[backup]\naws_access_key_id = access\naws_secret_access_key = secret\n"), 0o600))
	require.NoError(t, os.WriteFile("ca.pem",
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	for name, value := range map[string]string{"HOME": "home", "AWS_PROFILE": "backup", "AWS_CA_BUNDLE": "ca.pem",
		"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": "", "AWS_SHARED_CREDENTIALS_FILE": ""} {
		t.Setenv(name, value)
	}
	i := start(t, filepath.Join(dir, "dev"), statefulSet(1, "1Gi"), "--bucket="+server.URL+"/volumes")
	t.Chdir("/")
	require.Contains(t, i.remoraOutput("snapshot", "create", "data-db-0"), "data-db-0@1")
	require.Contains(t, i.remoraOutput("bucket", "verify", "data-db-0"), "data-db-0@1: ok")
	i.stop()
}
