//go:build kube

package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume"
)

const mebibyte = 1 << 20

// newColdSpace returns a space whose class, named like the space, has a bucket and the given fields.
func newColdSpace(t *testing.T, fields string) (*backup, *space) {
	b, s := newBackup(t), newLocalSpace(t)
	t.Cleanup(func() { // the volumes must stop before their bucket does
		if t.Failed() {
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
		defer cancel()
		_, err := s.k.run(ctx, "", "-n", s.name, "delete", "statefulsets,pods,pvc,volumes.remora.dev", "--all")
		require.NoError(t, err)
	})
	s.backedClass(b, fields)
	return b, s
}

// tierOf returns the state of a pod's only volume, as its sidecar reports it.
func (s *space) tierOf(pod string) (v status.Volume) {
	var report status.Pod
	out, err := s.try("get", "--raw", fmt.Sprintf("/api/v1/namespaces/%s/pods/%s:9440/proxy/status", s.name, pod))
	if err == nil && json.Unmarshal([]byte(out), &report) == nil && len(report.Volumes) == 1 {
		v = report.Volumes[0]
	}
	return v
}

func (s *space) awaitCold(pod string, bytes uint64) {
	s.t.Helper()
	s.until(fmt.Sprintf("%d MiB of cold data", bytes/mebibyte), func() bool { return s.tierOf(pod).InBucket >= bytes })
}

// readDirect returns the checksum of a file, bypassing the page cache.
func (s *space) readDirect(pod, file string) string {
	return s.inPod(pod, "set -o pipefail; dd if="+file+" bs=1M iflag=direct 2>/dev/null | md5sum")
}

func (s *space) writeRandom(pod, file string, mebibytes int) (sum string) {
	return s.inPod(pod, fmt.Sprintf("dd if=/dev/urandom of=%s bs=1M count=%d conv=fsync 2>/dev/null; md5sum <%[1]s",
		file, mebibytes))
}

// writeUnread is like writeRandom, but does not read the file.
func (s *space) writeUnread(pod, file string, mebibytes int) (sum string) {
	return s.inPod(pod, fmt.Sprintf(`set -o pipefail; { dd if=/dev/urandom bs=1M count=%d | tee /dev/fd/3 |
		dd of=%s bs=1M iflag=fullblock conv=fsync; } 3>&1 2>/dev/null | md5sum`, mebibytes, file))
}

func (s *space) patchClass(spec string) error {
	_, err := s.try("patch", "volumeclass", s.name, "--type=merge", "-p", `{"spec":`+spec+"}")
	return err
}

func idleContainer() string { return shell("app", "data", "exec tools wait") }

// coldKind is a way to request a volume, in one of the modes.
type coldKind struct {
	name         string
	claim, block bool
}

var coldKinds = []coldKind{{"annotated", false, false}, {"annotated-block", false, true}, {"claim", true, false}, {"claim-block", true, true}}

// startCold starts an idle StatefulSet named after the kind, in a space of newColdSpace. It returns
// the pod and its Volume.
func (s *space) startCold(kind coldKind) (p *corev1.Pod, volume string) {
	volume = "data-" + kind.name + "-0"
	switch manifest := statefulSet(kind.name, 1, idleContainer()); {
	case kind.claim:
		parameters := "class: " + s.name
		if kind.block {
			parameters += ", mode: block, fs: xfs"
		}
		s.apply(claimedStatefulSet(kind.name, s.storageClass(kind.name, "parameters: {"+parameters+"}"), "1Gi", idleContainer()))
		volume = s.bound(volume)
	case kind.block:
		s.applyBacked(withFS(manifest, "ext4", "1Gi"), s.name, "")
	default:
		s.applyBacked(manifest, s.name, "")
	}
	p = s.ready(kind.name + "-0")
	s.inSync(volume, 3)
	return p, volume
}

// TestColdData follows a volume that is 90% cold through the replacement of its replicas and the
// recall of its data.
func TestColdData(t *testing.T) {
	parallel(t)
	for _, kind := range coldKinds {
		t.Run(kind.name, func(t *testing.T) {
			parallel(t)
			b, s := newColdSpace(t, "evictAbove: 16Mi,")
			p, name := s.startCold(kind)
			// Replicas prefetch what the pod reads, which would count as a download of the rebuild.
			sum := s.writeUnread(p.Name, "/data/file", 160)
			s.awaitCold(p.Name, 144*mebibyte)
			require.Equal(t, b.url, s.object(name).Status.Cold.Bucket)
			s.replaceReplicas(b, name, 144*mebibyte)
			require.Equal(t, sum, s.readDirect(p.Name, "/data/file"))

			require.NoError(t, s.patchClass(`{"evictAbove":null}`))
			s.waitForEvent("ColdDataRecalled", "no longer depends on the bucket")
			b.unavailable.Store(true)
			require.Equal(t, sum, s.readDirect(p.Name, "/data/file"))
			s.requireSameReplicas(name)
		})
	}
}

// TestColdReadsOutlastTheKeeper restarts the keepers while reads of each kind of volume wait for the
// bucket.
func TestColdReadsOutlastTheKeeper(t *testing.T) {
	b, s := newColdSpace(t, "evictAbove: 16Mi,")
	sums, nodes := map[string]string{}, map[string]bool{}
	for _, kind := range coldKinds {
		p, _ := s.startCold(kind)
		sums[p.Name], nodes[p.Spec.NodeName] = s.writeRandom(p.Name, "/data/file", 48), true
	}
	for pod := range sums {
		s.awaitCold(pod, 32*mebibyte)
	}
	b.unavailable.Store(true)
	var reads sync.WaitGroup
	defer reads.Wait()
	defer b.unavailable.Store(false)
	for pod, sum := range sums {
		reads.Go(func() {
			out, err := s.try("exec", pod, "--", "sh", "-c", "dd if=/data/file bs=1M iflag=direct 2>/dev/null | md5sum")
			assert.NoError(t, err, pod)
			assert.Equal(t, sum, out, pod)
			assert.False(t, b.unavailable.Load(), "the read in %s must wait for the bucket", pod)
		})
	}
	for node := range nodes {
		s.stopKeeper(node)
	}
}

// replaceReplicas replaces two of a volume's three replicas, which must not download its cold data,
// and waits until the controller has dropped the pins of the old replicas.
func (s *space) replaceReplicas(b *backup, name string, cold int64) {
	s.t.Helper()
	before := b.packBytes.Load()
	for _, n := range []int{1, 3} {
		require.NoError(s.t, s.setSpec(name, fmt.Sprintf(`{"replicas":%d}`, n)))
		s.inSync(name, n)
	}
	downloaded := b.packBytes.Load() - before
	s.t.Logf("FIGURE two new replicas downloaded %d bytes of %d cold bytes", downloaded, cold)
	require.LessOrEqual(s.t, downloaded, cold/20)
	s.until("the old replicas to be unpinned", func() bool {
		st := s.object(name).Status
		return len(st.Garbage)+len(st.Cold.Unpin) == 0
	})
}

// TestColdDataGuards tries to cut a volume off from its cold data, and then deletes the volume.
func TestColdDataGuards(t *testing.T) {
	b, s := newColdSpace(t, "evictAbove: 16Mi, keepFor: 1s, snapshots: {keep: 2},")
	s.applyBacked(statefulSet("db", 1, idleContainer()), s.name, "")
	s.ready("db-0")
	sum := s.writeRandom("db-0", "/data/file", 64)
	hot := s.inPod("db-0", "echo hot | tee /data/hot | md5sum")
	s.awaitCold("db-0", 48*mebibyte)

	report, _ := s.remora("doctor") // other findings do not matter here
	require.Contains(t, report, b.url+" may have the only copy")

	const removed = `{"bucket":null}`
	require.ErrorContains(t, s.patchClass(removed), "is not the bucket that holds cold data of Volume "+s.name+"/data-db-0")
	_, err := s.try("delete", "volumeclass", s.name)
	require.ErrorContains(t, err, "cannot be deleted, because its bucket holds cold data")
	require.ErrorContains(t, s.setSpec("data-db-0", `{"class":"replicated"}`), "cannot change while the volume has cold data")

	// The label exempts the class from the webhook, as an outage of the webhook would.
	s.kubectl("label", "volumeclass", s.name, "remora.dev/revision=none")
	require.NoError(t, s.patchClass(removed))
	s.waitForEvent("ColdBucketChanged", b.url)
	s.stopKeeper(s.ready("db-0").Spec.NodeName)
	require.Equal(t, sum, s.readDirect("db-0", "/data/file"), "the volume must keep using its own bucket")
	require.NoError(t, s.patchClass(fmt.Sprintf(`{"bucket":{"url":%q,"secret":%q,"recoveryKey":%q}}`, b.url, s.name, b.public)))
	s.kubectl("label", "volumeclass", s.name, "remora.dev/revision-")

	s.awaitCold("db-0", 48*mebibyte)
	b.archived.Store(true)
	_, err = s.try("exec", "db-0", "--", "dd", "if=/data/file", "of=/dev/null", "bs=1M", "iflag=direct")
	require.ErrorContains(t, err, "Input/output error")
	s.waitForEvent("ColdReadFailed", "archive")
	require.Equal(t, hot, s.readDirect("db-0", "/data/hot"))
	b.archived.Store(false)
	require.Equal(t, sum, s.readDirect("db-0", "/data/file"))

	s.waitForHealthyCluster()
	for _, name := range []string{"first", "second", "third"} {
		s.mustRemora("snapshot", "create", name, "-l", "app=db")
	}
	s.gone("snapshots.remora.dev", "first")
	s.snapshotIn("second", v1alpha1.SnapshotStored)
	s.mustRemora("snapshot", "delete", "second")
	s.writeRandom("db-0", "/data/more", 32)
	s.kubectl("annotate", "snapshots.remora.dev/third", v1alpha1.AnnotationDeleteData+"=true")
	s.gone("snapshots.remora.dev", "third") // once every replica has moved its pin

	require.NotEmpty(t, b.packs(t))
	s.kubectl("delete", "statefulset/db", "volumes.remora.dev/data-db-0")
	s.until("the volume to be purged", func() bool {
		out, err := s.k.run(t.Context(), "", "-n", v1alpha1.KeysNamespace, "get", "configmaps", "-l", volume.LabelTombstone, "-o", "yaml")
		return err == nil && len(b.packs(t)) == 0 && !strings.Contains(out, s.name)
	})
}

// TestEvictAfter checks that unused data leaves the disk by age alone, and that warm brings it back.
func TestEvictAfter(t *testing.T) {
	parallel(t)
	b, s := newColdSpace(t, "evictAfter: 1m,")
	s.applyBacked(statefulSet("db", 1, idleContainer()), s.name, "")
	s.ready("db-0")
	unused, used := s.writeRandom("db-0", "/data/unused", 32), s.writeRandom("db-0", "/data/used", 8)
	s.waitForEvent("EvictionEnabled", "evictAfter 1m")
	for _, evicted := range []uint64{1, 32 * mebibyte} {
		s.until("the unused file to be evicted", func() bool {
			require.Equal(t, used, s.readDirect("db-0", "/data/used"))
			return s.tierOf("db-0").InBucket >= evicted
		})
	}
	require.EqualValues(t, 32*mebibyte, s.tierOf("db-0").InBucket)
	t.Log(s.mustRemora("status", "data-db-0"))
	t.Log(s.mustRemora("warm", "data-db-0", "unused"))
	b.unavailable.Store(true)
	require.Equal(t, unused, s.readDirect("db-0", "/data/unused"))
}

func TestEvictionWithoutBucket(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.class(s.name, "{replicas: 1, evictAbove: 16Mi}")
	s.applyBacked(statefulSet("db", 1, idleContainer()), s.name, "")
	s.ready("db-0")
	sum := s.writeRandom("db-0", "/data/file", 32)
	s.waitForEvent("EvictionBlocked", "add spec.bucket")
	require.Equal(t, sum, s.readDirect("db-0", "/data/file"))
	require.Zero(t, s.object("data-db-0").Status.EvictAbove)
}
