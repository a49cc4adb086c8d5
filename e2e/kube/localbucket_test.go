//go:build kube

package kube

import (
	"context"
	"errors"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// installChart replaces the installation with a release of the chart, until the test ends. Namespaces
// that need the local bucket must be created afterward.
func (s *space) installChart(values ...string) {
	s.system("delete", "crd", "volumes.remora.dev") // first, because the controller removes the finalizers
	s.system("delete", "-k", filepath.Join(s.k.root, "bin", "e2e-kustomize"), "--ignore-not-found")
	s.t.Cleanup(s.uninstallChart)
	s.helm(append([]string{"install", "remora", "manifests/chart", "--create-namespace", "--wait", "--set", "image=" + *remoraName}, values...)...)
}

// uninstallChart removes the release and its local bucket, and restores the usual installation.
func (s *space) uninstallChart() {
	if s.t.Failed() && *keep {
		return
	}
	ctx := context.WithoutCancel(s.t.Context())
	_, err := s.k.run(ctx, "", "annotate", "volumeclasses", "--all", "--overwrite", v1alpha1.AnnotationBucketMoved+"="+v1alpha1.NoBucket)
	require.NoError(s.t, err)
	_, err = s.k.run(ctx, "", "delete", "namespace/remora-bucket", "storageclass/remora-bucket", "--ignore-not-found", "--timeout=3m")
	require.NoError(s.t, err)
	s.helm("uninstall", "remora", "--wait", "--ignore-not-found")
	_, err = s.k.run(ctx, "", "delete", "volumeclass/remora-bucket", "--ignore-not-found")
	require.NoError(s.t, errors.Join(err, s.k.install(ctx, "self-signed")))
}

// TestLocalBucket installs the chart with localBucket.enabled as its only setting, and uses snapshots.
func TestLocalBucket(t *testing.T) {
	startSnapshotController(t)
	outer := newFaultySpace(t)
	outer.installChart("--set", "localBucket.enabled=true")
	s, server := outer.neighbor("app"), &space{t: t, k: here, name: v1alpha1.LocalBucketName}
	s.apply(claimedStatefulSet("db", "remora", "2Gi", fingerprinter()))
	p := s.ready("db-0")
	sums := map[string]string{"first": s.writeRandom(p.Name, "/data/file", 16)}
	first := s.inPod(p.Name, fingerprint)
	s.volumeSnapshot("first", "data-db-0")
	s.awaitDoctor("not an off-site backup")
	s.apply(`{apiVersion: remora.dev/v1alpha1, kind: SnapshotSchedule, metadata: {name: often},
spec: {schedule: "* * * * *", selector: {matchLabels: {app: db}}, keep: {last: 1}}}`)
	s.apply(fromClaim(claim("clone", "remora", "2Gi"), "data-db-0"))
	s.mount("clone")
	require.Equal(t, sums["first"], s.readDirect("clone", "/data/file"))
	s.writeRandom(p.Name, "/data/file", 8)
	s.mustRemora("snapshot", "revert", "data-db-0@first", "--restart")
	p, seen := s.seenAtStart(p)
	require.Equal(t, first, seen)
	s.until("a scheduled snapshot", func() bool {
		return regexp.MustCompile(`often-\S+ Stored`).MatchString(s.kubectl("get", "snapshots.remora.dev", "-o",
			`jsonpath={range .items[*]}{.metadata.name} {.status.phase};{end}`))
	})
	s.kubectl("delete", "snapshotschedule/often", "pod/clone", "pvc/clone")

	s.cutPowerDuringUpload(server, p, sums)
	for name, sum := range sums {
		s.apply(fromSnapshot(claim(name, "remora", "2Gi"), name))
		s.mount(name)
		require.Equal(t, sum, s.readDirect(name, "/data/file"), name)
	}

	require.ErrorContains(t, s.tryApply(`{apiVersion: remora.dev/v1alpha1, kind: VolumeClass, metadata: {name: remora-bucket},
spec: {replicas: 3, bucket: {local: true}}}`), "depend on itself")
	server.apply(claim("cycle", "remora", "1Gi"))
	server.apply(barePod("cycle", "", usesClaim("cycle"), idleContainer()))
	server.awaitEvent("cycle", "ProvisioningFailed", "itself")
}

// cutPowerDuringUpload cuts the power of the bucket's node just after one snapshot has become ready,
// while another is being uploaded. It adds both to sums.
func (s *space) cutPowerDuringUpload(server *space, p *corev1.Pod, sums map[string]string) {
	old := server.ready("remora-bucket-0")
	s.apply(claim("large", "remora", "1Gi"))
	s.apply(barePod("large", "", usesClaim("large")+selectNode(otherThan(old.Spec.NodeName)[0]), idleContainer()))
	s.ready("large")
	sums["ready"], sums["interrupted"] = s.writeRandom(p.Name, "/data/file", 8), s.writeRandom("large", "/data/file", 320)
	s.inSync(s.bound("large"), 3)
	s.volumeSnapshot("ready", "data-db-0")
	free := server.bucketFree()
	s.apply(volumeSnapshot("interrupted", "persistentVolumeClaimName: large"))
	s.until("the upload to begin", func() bool { return server.bucketFree() < free-16<<20 })
	require.NotEqual(s.t, "true", s.kubectl("get", "volumesnapshot/interrupted", "-o=jsonpath={.status.readyToUse}"))
	s.clusterCommand("node-kill", old.Spec.NodeName)
	require.NotEqual(s.t, old.Spec.NodeName, server.podAfter(old).Spec.NodeName)
	s.clusterCommand("node-up", old.Spec.NodeName)
	s.volumeSnapshot("interrupted", "large")
	s.waitForHealthyCluster()
}

// bucketFree returns the free bytes that the local bucket reports.
func (s *space) bucketFree() float64 {
	_, text := s.scrape(s.ready("remora-bucket-0").Status.PodIP+":9447", "")
	m := regexp.MustCompile(`(?m)^remora_local_bucket_free_bytes (\S+)`).FindStringSubmatch(text)
	require.NotNil(s.t, m, text)
	free, err := strconv.ParseFloat(m[1], 64)
	require.NoError(s.t, err)
	return free
}

// TestFullLocalBucket checks that a snapshot waits for space with an event that names the fix, and that
// the fix works. The upgrade must keep the credentials.
func TestFullLocalBucket(t *testing.T) {
	outer := newFaultySpace(t)
	outer.installChart("--set", "localBucket.enabled=true,localBucket.size=64Mi")
	s, server := outer.neighbor("app"), &space{t: t, k: here, name: v1alpha1.LocalBucketName}
	s.apply(claim("data", "remora", "1Gi"))
	s.mount("data")
	sum, uid := s.writeRandom("data", "/data/file", 80), server.ready("remora-bucket-0").UID
	s.mustRemora("snapshot", "create", "data", "--name", "large", "--no-wait")
	s.until("the error", func() bool {
		return strings.Contains(s.kubectl("get", "snapshots.remora.dev/large", "-o=jsonpath={.status}"), "localBucket.size")
	})
	require.Equal(t, sum, s.readDirect("data", "/data/file"))
	s.helm("upgrade", "remora", "manifests/chart", "--reuse-values", "--set", "localBucket.size=1Gi")
	s.snapshotIn("large", v1alpha1.SnapshotStored)
	require.Equal(t, uid, server.ready("remora-bucket-0").UID)
	s.mustRemora("restore", "data@large", "--to", "copy")
	s.mount("copy")
	require.Equal(t, sum, s.readDirect("copy", "/data/file"))
}
