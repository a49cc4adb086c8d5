//go:build kube

package kube

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// neighbor creates another namespace that uses the installation under test.
func (s *space) neighbor(suffix string) *space {
	other := &space{t: s.t, k: s.k, name: s.name + "-" + suffix}
	other.createNamespace()
	s.t.Cleanup(other.deleteNamespace)
	return other
}

func (s *space) annotateNamespace(key, value string) {
	s.kubectl("annotate", "namespace", s.name, "--overwrite", key+"="+value)
}

// metricsToken returns a token that may read the metrics of all tenants.
func (s *space) metricsToken() string {
	s.kubectl("create", "serviceaccount", "scraper")
	s.kubectl("create", "clusterrolebinding", s.name, "--clusterrole=remora-metrics", "--serviceaccount="+s.name+":scraper")
	s.deleteAfterTest("clusterrolebinding", s.name)
	return strings.TrimSpace(s.kubectl("create", "token", "scraper"))
}

// scrape gets /metrics from a pod of the local cluster. The token may be empty.
func (s *space) scrape(address, token string) (code int, body string) {
	return s.scrapePath(address, "/metrics", token)
}

func (s *space) scrapePath(address, path, token string) (code int, body string) {
	s.t.Helper()
	if i := strings.LastIndex(address, ":"); s.k.variant.IPv6 {
		address = "[" + address[:i] + "]" + address[i:]
	}
	request, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, "http://"+address+path, nil)
	require.NoError(s.t, err)
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := http.DefaultClient.Do(request)
	require.NoError(s.t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	require.NoError(s.t, err)
	return response.StatusCode, string(text)
}

// TestBudget checks that annotated volumes and claims share their namespace's budget, and that only
// an authorized client learns of the namespace from the metrics.
func TestBudget(t *testing.T) {
	parallel(t)
	s := newLocalSpace(t)
	s.annotateNamespace(v1alpha1.AnnotationBudget, "10Gi")
	p := s.startDatabase() // 8Gi
	class := s.storageClass("now", "volumeBindingMode: Immediate")
	s.apply(claim("small", class, "2Gi"))
	s.bound("small")
	s.apply(claim("more", class, "1Gi"))
	s.awaitEvent("more", "BudgetExceeded", "use 10Gi of its budget of 10Gi")
	s.kubectl("scale", "statefulset/db", "--replicas=2")
	s.awaitEvent("db-1", "BudgetExceeded", "needs 8Gi")

	s.annotateNamespace(v1alpha1.AnnotationBudget, "1Gi")
	s.waitForEvent("BudgetExceeded", "They keep working")
	s.waitForWrites(p)
	s.annotateNamespace(v1alpha1.AnnotationBudget, "19Gi")
	s.bound("more")
	s.kubectl("delete", "pod", "db-1") // skip the kubelet's backoff
	s.ready("db-1")

	token, plain := s.metricsToken(), strings.TrimSpace(s.kubectl("create", "token", "default"))
	keeper, controller := s.readyPods("keeper")[otherThan(p.Spec.NodeName)[0]], s.readyPods("controller")[s.leaderNode()]
	for _, address := range []string{keeper.Status.PodIP + ":9445", controller.Status.PodIP + ":9446"} {
		s.until("the tenant's metrics", func() bool { _, text := s.scrape(address, token); return strings.Contains(text, s.name) })
		code, text := s.scrape(address, "")
		require.Equal(t, http.StatusOK, code)
		require.Contains(t, text, "# HELP remora_")
		require.NotContains(t, text, s.name)
		code, _ = s.scrape(address, plain)
		require.Equal(t, http.StatusForbidden, code)
	}
}

// TestFullTenant lets one tenant use up its budget, its share of the disks and its share of the bucket.
// The disks have no project quotas. A neighbor on the same disks and bucket must see no error.
func TestFullTenant(t *testing.T) {
	b, admin := newBackup(t), newFaultySpace(t)
	admin.mountDisks("3G", "a")
	admin.configure("disks: [{path: /run/disks/a}]\ntenants: {budget: 10Gi, diskShare: 30, bucketBudget: 1Gi}")
	admin.backedClass(b, "")
	greedy, modest := admin.neighbor("greedy"), admin.neighbor("modest")
	greedy.annotateNamespace(v1alpha1.AnnotationBucketBudget, "32Mi")
	modest.applyBacked(database(1), admin.name, "")
	greedy.applyBacked(statefulSet("db", 2, idleContainer()), admin.name, "")
	p := modest.ready("db-0")
	modest.inSync("data-db-0", 3)
	greedy.inSync("data-db-0", 3)
	unaffected := func(by string) {
		modest.writeRandom("db-0", "/data/"+by, 50)
		modest.mustRemora("snapshot", "create", by, "-l", "app=db")
		modest.snapshotIn(by, v1alpha1.SnapshotStored)
		t.Logf("FIGURE the neighbor's longest call after a full %s: %s", by, modest.waitForWrites(p))
	}
	greedy.awaitEvent("db-1", "BudgetExceeded", "use 8Gi of its budget of 10Gi")
	unaffected("budget")

	greedy.writeRandom("db-0", "/data/random", 100)
	greedy.mustRemora("snapshot", "create", "large", "--volume=data-db-0", "--wait=0")
	greedy.until("the upload to be refused", func() bool {
		return strings.Contains(greedy.snapshotIn("large", v1alpha1.SnapshotUploading).Message, "bucket budget of 32Mi")
	})
	unaffected("bucket")

	require.Contains(t, greedy.inPod("db-0", "! dd if=/dev/zero of=/data/big bs=1M oflag=direct 2>&1"), "No space left on device")
	greedy.waitForEvent("DiskShareExceeded", "/run/disks/a")
	t.Log("FIGURE MiB on a disk of 3 GiB with a share of 30%:", admin.inNode("n1", "du -sm /run/disks/a/"+greedy.name))
	unaffected("disk")

	greedy.annotateNamespace(v1alpha1.AnnotationBucketBudget, "1Gi")
	greedy.inPod("db-0", "rm /data/big")
	greedy.until("space", func() bool {
		_, err := greedy.try("exec", "db-0", "--", "dd", "if=/dev/zero", "of=/data/again", "bs=1M", "count=20", "conv=fsync")
		return err == nil
	})
	greedy.snapshotIn("large", v1alpha1.SnapshotStored)
	greedy.requireSameReplicas("data-db-0")
	modest.requireSameReplicas("data-db-0")
	require.Zero(t, restarts(modest.pod("db-0"), "writer"))
}
