//go:build kube

package kube

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
)

// slowBucketRate is the bandwidth of the bucket in these tests, in bytes per second.
const slowBucketRate = 5 << 20

// download returns the progress that kubectl remora status reports for a Volume, or nil.
func (s *space) download(volume string) *status.Download {
	var all struct {
		Volumes []struct{ Download *status.Download }
	}
	out, err := s.remora("status", volume, "-o", "json")
	if err != nil || json.Unmarshal([]byte(out), &all) != nil || len(all.Volumes) != 1 {
		return &status.Download{}
	}
	return all.Volumes[0].Download
}

// awaitIndependence waits until a Volume has released its source.
func (s *space) awaitIndependence(volume string) {
	s.t.Helper()
	s.until(volume+" to release its source", func() bool {
		st := s.object(volume).Status
		return st.Independent && st.Source == v1alpha1.SourceStatus{}
	})
}

// awaitDoctor waits until doctor prints a text.
func (s *space) awaitDoctor(text string) {
	s.t.Helper()
	s.until("doctor to report "+text, func() bool {
		out, _ := s.remora("doctor")
		return strings.Contains(out, text)
	})
}

// addBallast adds a table with about the given amount of random text. Its WAL is as large.
func (s *space) addBallast(p *corev1.Pod, mebibytes int) {
	s.postgres(p, "psql", "-c", "create table ballast (text text) with (autovacuum_enabled=off)")
	rows, out := io.Pipe()
	defer rows.Close()
	go func() {
		defer out.Close()
		random := make([]byte, 1440)
		for range mebibytes << 9 { // four rows fill a page
			_, _ = rand.Read(random)
			if _, err := fmt.Fprintln(out, base64.StdEncoding.EncodeToString(random)); err != nil {
				return
			}
		}
	}()
	load := postgresClient(s.t.Context(), p, "psql", "-c", "copy ballast from stdin", "-c", "checkpoint")
	load.Stdin = rows
	output, err := load.CombinedOutput()
	require.NoError(s.t, err, "%s", bytes.TrimSpace(output))
}

// storedBytes returns the size of all packs in the bucket.
func (b *backup) storedBytes(t *testing.T) (total int64) {
	for _, path := range b.packs(t) {
		info, err := os.Stat(path)
		require.NoError(t, err)
		total += info.Size()
	}
	return total
}

// TestNodeLostDuringDownload powers off the node of a restored PostgreSQL under pgbench, while a slow
// bucket still has most of its data. With -full, the volume has 2 GiB.
func TestNodeLostDuringDownload(t *testing.T) {
	for _, c := range []struct {
		name, mode string
		newCluster bool
	}{{"Clone", "filesystem", false}, {"BlockClone", "block", false}, {"AnotherCluster", "filesystem", true}} {
		t.Run(c.name, func(t *testing.T) {
			b, s := newBackup(t), newFaultySpace(t)
			createClasses := func() string {
				s.backedClass(b, "keepFor: 0s,")
				return s.storageClass("backed", "volumeBindingMode: WaitForFirstConsumer, parameters: {class: "+s.name+", mode: "+c.mode+"}")
			}
			class := createClasses()
			s.apply(claim("source", class, "4Gi"))
			s.until("the pod to be admitted", func() bool {
				return s.tryApply(barePod("source", "", usesClaim("source"), postgresServer())) == nil
			})
			source := s.ready("source")
			s.initPostgres(source)
			s.addBallast(source, either(*full, 1024, 96))
			s.mustRemora("snapshot", "create", "source", "--name", "monday")
			restored := fromClaim(claim("data-db-0", class, "4Gi"), "source")
			if c.newCluster {
				s.replaceCluster()
				createClasses()
				s.systemSecret("remora-recovery", "--from-file="+b.keyFile)
				restored = strings.Replace(claim("data-db-0", class, "4Gi"), "metadata: {",
					"metadata: {annotations: {remora.dev/from: source@monday}, ", 1)
			}
			b.limitRate(slowBucketRate)
			s.apply(restored)
			s.until("the StatefulSet to be admitted", func() bool {
				return s.tryApply(tolerateNodeLoss(claimedStatefulSet("db", class, "4Gi", postgresServer()))) == nil
			})
			s.surviveLossDuringDownload(b, s.ready("db-0"))
		})
	}
}

func (s *space) surviveLossDuringDownload(b *backup, p *corev1.Pod) {
	t, volume := s.t, s.bound("data-db-0")
	o := s.object(volume).Volume()
	require.Equal(t, 3, o.LiveReplicas(), "voters when the pod starts")
	s.until("PostgreSQL", func() bool { return s.commits(p) })
	s.inSync(volume, 3)
	stored, lost, before := b.storedBytes(t), p.Spec.NodeName, s.download(volume)
	require.NotNil(t, before)
	require.Greater(t, before.Remaining, before.Total/4, "the download is too fast for this test")

	numbers, cut := s.killNodeUnderLoad(p)
	p = s.podAfter(p)
	s.until("a commit on the new node", func() bool { return s.commits(p) })
	paused := time.Since(cut)
	s.requireCommits(p, numbers)
	for d := s.download(volume); d != nil; d = s.download(volume) {
		s.until("the download to advance", func() bool {
			now := s.download(volume)
			return now == nil || now.Total > 0 && now.Remaining+d.Total/10 < d.Remaining || d.Total == 0
		})
	}
	t.Logf("FIGURE node lost with %d of %d MiB to download; first commit after %v; %d commits kept; %d MiB downloaded for %d MiB of packs",
		before.Remaining>>20, before.Total>>20, paused.Round(time.Second), len(numbers), b.packBytes.Load()>>20, stored>>20)
	require.Less(t, b.packBytes.Load(), stored*12/10)

	s.clusterCommand("node-up", lost)
	s.waitForHealthyCluster()
	s.awaitIndependence(volume)
	s.requireSameReplicas(volume)
}

// TestDownloadProblems restores with the annotation "from" while the bucket is slow, down and then
// without a pack. Each cause must be named, and the restore must finish with what was written since.
func TestDownloadProblems(t *testing.T) {
	parallel(t)
	b, s := newBackup(t), newSpace(t)
	hidden := b.hideFirstPack(t)
	s.backedClass(b, "")
	s.applyBacked(statefulSet("db", 1, idleContainer()), s.name, "")
	s.ready("db-0")
	want := s.inPod("db-0", "head -c 80000000 /dev/urandom >/data/file; md5sum /data/file")
	s.mustRemora("snapshot", "create", "monday", "-l", "app=db")
	b.limitRate(256 << 10)
	hidden.Store(true)
	s.applyBacked(statefulSet("copy", 1, idleContainer()), s.name, "data-db-0@monday")
	s.ready("copy-0")
	const volume = "data-copy-0"
	s.inSync(volume, 3)
	s.awaitEvent(volume, "DownloadFailed", "missing or corrupt")
	s.awaitDoctor("put the objects back")

	b.unavailable.Store(true)
	s.awaitEvent(volume, "DownloadFailed", "the bucket is unreachable")
	s.awaitDoctor("the bucket is unreachable")
	s.inPod("copy-0", "echo new >/data/new; sync /data/new")
	require.Equal(t, v1alpha1.StateReady, s.object(volume).State())

	hidden.Store(false)
	b.limitRate(2 << 20)
	b.unavailable.Store(false)
	s.awaitEvent(volume, "Downloading", "MiB/s")
	require.Regexp(t, `downloading its source snapshot: \d+ of \d+ MiB`, s.mustRemora("status", volume))
	_, err := s.remora("verify", volume, "--timeout=1s")
	require.ErrorContains(t, err, "retry when the download has ended")
	s.awaitEvent(volume, "DownloadSlow", "the bucket is slow")
	b.limitRate(0)
	s.awaitIndependence(volume)
	require.Equal(t, want+"new\n", s.inPod("copy-0", "md5sum /data/file; cat /data/new"))
	s.requireSameReplicas(volume)
	s.mustRemora("snapshot", "delete", "monday") // no pin is left
}
