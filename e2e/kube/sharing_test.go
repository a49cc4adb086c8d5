//go:build kube

package kube

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/hack/image"
)

// TestReadOnlyMany reads one snapshot on all nodes while its source changes and its VolumeSnapshot is
// deleted, and across restarts of a sidecar and a keeper.
func TestReadOnlyMany(t *testing.T) {
	b, s, class := newSnapshotSpace(t)
	s.apply(claim("source", class, "1Gi"))
	s.mount("source")
	sum := s.writeRandom("source", "/data/model", 32)
	const list = "cd /data; ls -lR tree; cat tree/*/*"
	tree := s.inPod("source", "mkdir -p /data/tree/a; cd /data/tree/a; for i in $(seq 300); do echo $i >$i; done; ln -s 1 link; "+list)
	s.volumeSnapshot("model", "source")
	s.apply(strings.Replace(fromSnapshot(claim("model", class, "1Gi"), "model"), "ReadWriteOnce", "ReadOnlyMany", 1))
	readers := map[string]string{"a": "n1", "b": "n2", "c": "n3", "d": "n1"}
	for name, node := range readers {
		s.apply(barePod(name, "", usesClaim("model")+selectNode(node), idleContainer()))
	}
	for name := range readers {
		s.ready(name)
	}
	s.kubectl("delete", "volumesnapshot", "model", "--timeout=2m")
	for name := range readers {
		require.NotEqual(t, sum, s.writeRandom("source", "/data/model", 4))
		require.Equal(t, sum, s.inPod(name, "md5sum </data/model"), name)
		require.Equal(t, tree, s.inPod(name, list), name)
	}
	require.Contains(t, s.inPod("a", "! touch /data/model 2>&1"), "Read-only file system")
	s.awaitEvent("a", "VolumeReadOnly", "claim model is ReadOnlyMany")

	s.kill(s.pod("a"), "remora")
	require.Equal(t, sum, s.readDirect("a", "/data/model"))
	s.system("delete", "pod", "--field-selector=spec.nodeName=n1", "-l", "app.kubernetes.io/name in (remora-node,remora-keeper)", "--wait=false")
	for began := time.Now(); time.Since(began) < 5*time.Second; {
		require.Equal(t, sum, s.readDirect("d", "/data/model"))
	}
	s.waitForHealthyCluster()
	require.Equal(t, sum, s.readDirect("a", "/data/model"))
	t.Log(s.mustRemora("status"))
	s.kubectl("delete", "pod/a", "pod/b", "pod/c", "pod/d", "pvc/model", "--timeout=2m")
	s.until("the snapshot to leave the bucket", func() bool { return len(b.packs(t)) == 0 })
}

// loadFsx loads an image with the workers of e2e/fsx, and returns its name.
func (s *space) loadFsx() string {
	const name = "remora.test/fsx:1"
	program := filepath.Join(s.t.TempDir(), "fsx")
	build := exec.CommandContext(s.t.Context(), "go", "test", "-c", "-trimpath", "-o", program, "./e2e/fsx")
	build.Dir, build.Env = s.k.root, append(os.Environ(), "CGO_ENABLED=0")
	out, err := build.CombinedOutput()
	require.NoError(s.t, err, "%s", out)
	files, err := busyboxFiles(s.t.Context())
	require.NoError(s.t, err)
	s.loadImages(localImage(name, "", append(files, image.File{Path: "/bin/fsx", Mode: 0o755, From: program})...))
	return name
}

// sharedSQLite inserts rows through one connection, which keeps its locks and its shared memory map. It
// prints the number of each row after the commit.
const sharedSQLite = `until sqlite3 /data/db 'pragma journal_mode=wal; create table if not exists t (n integer primary key, pod, x)' >/dev/null 2>&1; do sleep 0.1; done
while :; do echo "insert into t (pod, x) values ('$HOSTNAME', randomblob(500)); select last_insert_rowid();"; sleep 0.05; done |
sqlite3 -bail -cmd '.timeout 60000' -cmd 'pragma synchronous=full' /data/db`

// sharedClaim returns the manifest of the ReadWriteMany claim "shared".
func (s *space) sharedClaim() string {
	class := s.storageClass("shared", "volumeBindingMode: WaitForFirstConsumer, parameters: {sharing: node}")
	return strings.Replace(claim("shared", class, "1Gi"), "ReadWriteOnce", "ReadWriteMany", 1)
}

// TestReadWriteMany starts two pods at once, which exercise the same files and the same SQLite database
// while the serving pod is deleted. It is serial, because its workers use all the CPU.
func TestReadWriteMany(t *testing.T) {
	s := newLocalSpace(t)
	fsx, seed := s.loadFsx(), time.Now().Unix()
	t.Log("seed", seed)
	manifest := s.sharedClaim()
	for half, name := range []string{"a", "b"} {
		lanes := strings.Replace(shell("fsx", "data", fmt.Sprint("exec fsx worker sharelanes /data ", seed, half)), toolsImage, fsx, 1)
		manifest += "\n---\n" + barePod(name, "", usesClaim("shared"), shell("sqlite", "data", sharedSQLite), lanes)
	}
	s.apply(manifest)
	node := s.ready("a").Spec.NodeName
	require.Equal(t, node, s.ready("b").Spec.NodeName)
	advances := func(pod string) {
		for _, container := range []string{"fsx", "sqlite"} {
			lines := func() int { return strings.Count(s.logs(pod, container), "\n") }
			before := lines()
			s.until(container+" in "+pod, func() bool { return lines() > before+20 || restarts(s.pod(pod), container) > 0 })
			require.Zero(t, restarts(s.pod(pod), container), container)
		}
	}
	advances("a")
	advances("b")
	owner := s.object(s.bound("shared")).Status.OwnerPod
	guest, rows := map[string]string{"a": "b", "b": "a"}[owner], strings.Fields(s.logs(owner, "sqlite"))
	s.kubectl("delete", "pod", owner)
	s.awaitEvent(guest, "VolumeTakenOver", "claim shared")
	advances(guest)
	require.Equal(t, fmt.Sprintf("ok\n%d\n", len(rows)), s.inPod(guest, fmt.Sprintf(`sqlite3 -cmd '.timeout 60000' /data/db `+
		`"pragma integrity_check; select count(*) from t where pod = '%s' and n in (%s)"`, owner, strings.Join(rows, ","))))

	s.apply(barePod("forced", "", usesClaim("shared")+" nodeName: "+otherThan(node)[0]+",", idleContainer()))
	s.apply(barePod("selected", "", usesClaim("shared")+selectNode(otherThan(node)[0]), idleContainer()))
	s.awaitEvent("forced", "VolumeBusy", "only pods on that node can share it")
	s.awaitEvent("selected", "VolumeBusy", "only pods on that node can share it")
	s.apply(barePod("apart", "", usesClaim("shared")+`affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution:
[{topologyKey: kubernetes.io/hostname, labelSelector: {}}]}},`, idleContainer()))
	s.awaitEvent("apart", "VolumeBusy", "must run on one node")
}

// TestReadWriteManyNodeLost powers off the node of a Deployment's pods, which must move together and
// find the rows that each of them has committed.
func TestReadWriteManyNodeLost(t *testing.T) {
	s := newFaultySpace(t)
	s.apply(s.sharedClaim())
	s.apply(tolerateNodeLoss(`{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 3,
selector: {matchLabels: {app: web}}, template: ` + claimTemplate("web", usesClaim("shared"), idleContainer()) + "}}"))
	together := func(not string) (node string) {
		s.until("three ready pods on one node", func() bool {
			pods := strings.Fields(s.kubectl("get", "pods", "-o", `jsonpath={range .items[*]}{.spec.nodeName}/{.status.containerStatuses[0].ready} {end}`))
			ready := false
			if len(pods) == 3 && len(slices.Compact(pods)) == 1 {
				node, ready = strings.CutSuffix(pods[0], "/true")
			}
			return ready && node != not
		})
		return node
	}
	node := together("")
	for pod := range strings.FieldsSeq(s.kubectl("get", "pods", "-o", "name")) {
		s.inPod(pod, `sqlite3 /data/db "pragma journal_mode=wal; create table if not exists t (pod); insert into t values ('$HOSTNAME')"`)
	}
	s.inSync(s.bound("shared"), 3)
	s.clusterCommand("node-kill", node)
	together(node)
	require.Equal(t, "ok\n3\n", s.inPod("deployment/web", "sqlite3 /data/db 'pragma integrity_check; select count(distinct pod) from t'"))
}
