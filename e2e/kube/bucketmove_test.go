//go:build kube

package kube

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// awaitClass waits until the condition Ready of a class, for its current spec, contains text.
func (s *space) awaitClass(class, text string) {
	s.t.Helper()
	s.until("class "+class+" to report "+text, func() bool {
		out := s.kubectl("get", "volumeclass", class, "-o",
			`jsonpath={.metadata.generation} {range .status.conditions[?(@.type=="Ready")]}{.observedGeneration} {.status} {.reason} {.message}{end}`)
		fields := strings.Fields(out)
		return len(fields) > 1 && fields[0] == fields[1] && strings.Contains(out, text)
	})
}

// bucketSpec stores the credentials of a bucket in a Secret, and returns its spec.bucket as JSON.
func (s *space) bucketSpec(b *backup, secret string) string {
	s.systemSecret(secret, "--from-literal=AWS_ACCESS_KEY_ID="+b.access, "--from-literal=AWS_SECRET_ACCESS_KEY="+b.secret)
	return fmt.Sprintf(`{"url":%q,"secret":%q,"recoveryKey":%q}`, b.url, secret, b.public)
}

// requireRestored restores a snapshot to a claim, and compares /data/file.
func (s *space) requireRestored(from, claim, sum string, flags ...string) {
	s.t.Helper()
	s.mustRemora(append([]string{"restore", from, "--to", claim}, flags...)...)
	s.mount(claim)
	require.Equal(s.t, sum, s.readDirect(claim, "/data/file"), from)
}

// TestBucketMove gives a class with snapshots, shipped log and cold data a mistyped bucket, and then a good
// one. The controller dies during the copy. Afterward, the first bucket is gone.
func TestBucketMove(t *testing.T) {
	next := newBackup(t)
	old, s := newColdSpace(t, "evictAbove: 16Mi, ship: 1s, keepFor: 0s,")
	class := s.storageClass("backed", "volumeBindingMode: WaitForFirstConsumer, parameters: {class: "+s.name+"}")
	s.applyBacked(statefulSet("db", 1, idleContainer()), s.name, "")
	s.ready("db-0")
	cold := s.writeRandom("db-0", "/data/cold", 64)
	s.awaitCold("db-0", 48*mebibyte)
	sums := map[string]string{}
	snapshot := func(name string) {
		sums[name] = s.writeRandom("db-0", "/data/file", 2)
		s.mustRemora("snapshot", "create", "data-db-0", "--name", name)
	}
	snapshot("before")
	shipped, at := s.writeRandom("db-0", "/data/file", 1), time.Now()
	s.waitForShippedLog("db-0", at)
	require.ErrorContains(t, s.patchClass(`{"bucket":null,"evictAbove":null,"ship":null}`), "is not the bucket that holds cold data")

	good := s.bucketSpec(next, s.name+"-next")
	require.NoError(t, s.patchClass(`{"bucket":`+strings.Replace(good, "/volumes", "/volums", 1)+`}`))
	s.awaitClass(s.name, "False BucketMoveFailed backups still go to "+old.url)
	s.awaitDoctor("the new bucket is unusable")
	_, err := s.remora("snapshot", "move", s.name, "--wait=0")
	require.ErrorContains(t, err, "backups still go to "+old.url)
	snapshot("mistyped")

	copying, release := make(chan struct{}), make(chan struct{})
	reached := sync.OnceFunc(func() { close(copying) })
	next.intercept.Store(new(func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/snapshot/") {
			reached()
			select {
			case <-release:
			case <-r.Context().Done():
			}
		}
		server.ServeHTTP(w, r)
	}))
	require.NoError(t, s.patchClass(`{"bucket":`+good+`}`))
	select {
	case <-copying:
	case <-time.After(*waitTimeout):
		t.Fatal("the copy has not begun")
	}
	snapshot("copying")
	s.system("delete", "pods", "-l", "app.kubernetes.io/name=remora-controller", "--grace-period=1")
	close(release)
	require.Contains(t, s.mustRemora("snapshot", "move", s.name), old.url+" was copied, and this cluster no longer uses it")
	s.awaitClass(s.name, "True")

	old.unavailable.Store(true)
	snapshot("after")
	s.waitForEvent("ColdDataMoved", next.url)
	s.awaitCold("db-0", 48*mebibyte)
	require.Equal(t, cold, s.readDirect("db-0", "/data/cold"))
	s.waitForShippedLog("db-0", time.Now())
	sums[at.UTC().Format(time.RFC3339Nano)] = shipped
	n := 0
	for name, sum := range sums {
		n++
		s.requireRestored("data-db-0@"+name, fmt.Sprint("copy-", n), sum, "--storage-class", class)
	}
	require.Equal(t, cold, s.readDirect("copy-1", "/data/cold"))
}

// TestLeaveLocalBucket follows the quickstart's path: it begins with the local bucket, changes to an object
// store, and removes the local bucket. The recovery key, which came later, must open the first snapshot.
func TestLeaveLocalBucket(t *testing.T) {
	b, outer := newBackup(t), newFaultySpace(t)
	outer.installChart("--set", "localBucket.enabled=true")
	s := outer.neighbor("app")
	s.apply(claim("data", "remora", "1Gi"))
	s.mount("data")
	sum := s.writeRandom("data", "/data/file", 16)
	s.mustRemora("snapshot", "create", "data", "--name", "monday")
	s.awaitClass("replicated", "True")

	upgrade := []string{"upgrade", "remora", "manifests/chart", "--reuse-values"}
	disable := append(upgrade[:4:4], "--set", "localBucket.enabled=false")
	out, err := s.tryHelm(disable...)
	require.Error(t, err)
	require.Contains(t, out, "has the only copy of Snapshot "+s.name+"/monday")
	for _, object := range [][]string{{"namespace", "remora-bucket"}, {"pvc", "remora-bucket", "-n", "remora-bucket"}} {
		_, err = s.try(append([]string{"delete", "--dry-run=server"}, object...)...)
		require.ErrorContains(t, err, "has the only copy")
	}

	s.helm(append(upgrade, "--set-json", "classes.replicated.bucket="+s.bucketSpec(b, s.name))...)
	require.Contains(t, s.mustRemora("snapshot", "move"), "these classes still use it: witnessed")
	s.helm(disable...)
	s.until("the local bucket to be deleted", func() bool {
		_, err := s.try("delete", "namespace", v1alpha1.LocalBucketName, "--ignore-not-found", "--timeout=2m")
		return err == nil
	})
	s.requireRestored("data@monday", "copy", sum)
	dir := t.TempDir()
	b.run(t, s.name, "key", "recover", b.keyFile, "--dir", dir)
	b.run(t, s.name, "bucket", "verify", s.name+"."+s.bound("data"), "--key", onlyMatch(t, dir, "keys/*/*.key"))
}

// TestRecoveredClaims recovers a deleted ReadWriteMany claim with its settings: from a snapshot, through
// undelete, and in a recreated namespace, which needs an administrator's grant.
func TestRecoveredClaims(t *testing.T) {
	parallel(t)
	b, s := newBackup(t), newSpace(t)
	s.backedClass(b, "")
	class := s.storageClass("shared", "parameters: {sharing: cluster, class: "+s.name+"}")
	s.apply(sharedAcrossNodes("media", class, "96Mi"))
	s.mount("media")
	sum, volume := s.writeRandom("media", "/data/file", 1), s.bound("media")
	s.mustRemora("snapshot", "create", "media", "--name", "monday")
	s.kubectl("delete", "pod/media", "pvc/media")
	s.gone("volumes.remora.dev", volume)
	requireSettings := func(claim string) {
		require.Equal(t, class+" ReadWriteMany 96Mi", s.kubectl("get", "pvc", claim, "-o",
			"jsonpath={.spec.storageClassName} {.spec.accessModes[*]} {.spec.resources.requests.storage}"))
	}
	s.requireRestored("media@monday", "restored", sum)
	requireSettings("restored")
	s.mustRemora("undelete", volume)
	s.mustRemora("claim", volume, "undeleted", "--storage-class", class)
	requireSettings("undeleted")
	s.kubectl("patch", "pv", s.bound("undeleted"), "-p", `{"spec":{"persistentVolumeReclaimPolicy":"Delete"}}`)

	s.deleteNamespace()
	s.createNamespace()
	s.applyBacked(statefulSet("db", 1, idleContainer()), s.name, "media@monday")
	s.waitForEvent("RestoreFailed", v1alpha1.AnnotationInheritSnapshots)
	require.Empty(t, s.kubectl("get", "snapshots.remora.dev", "-o", "name"))
	s.requireRestored("media@monday", "media", sum, "--inherit")
	requireSettings("media")
	s.ready("db-0")
}
