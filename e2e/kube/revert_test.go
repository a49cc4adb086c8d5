//go:build kube

package kube

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/time/rate"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
)

var revertLarge = flag.Int("revert-large", 10, "GiB of the larger volume in TestRevertTime")

// fingerprint is a script that prints one checksum of the names and the content below /data.
const fingerprint = `cd /data; { find . | grep -v .velero | sort; find . -type f | sort | xargs cat; } | md5sum`

// fingerprinter is a container that saves the fingerprint of its volume as soon as it starts.
func fingerprinter() string {
	return shell("app", "data", "("+fingerprint+") >/tmp/new; mv /tmp/new /tmp/seen; exec tools wait")
}

// seenAtStart returns the fingerprint that the pod after old found.
func (s *space) seenAtStart(old *corev1.Pod) (next *corev1.Pod, seen string) {
	s.t.Helper()
	next = s.podAfter(old)
	s.until("the fingerprint", func() bool {
		var err error
		seen, err = s.try("exec", old.Name, "--", "cat", "/tmp/seen")
		return err == nil
	})
	return next, seen
}

func (s *space) refusedRevert(text string, args ...string) {
	s.t.Helper()
	out, err := s.remora(append([]string{"snapshot", "revert"}, args...)...)
	require.Error(s.t, err, out)
	require.Contains(s.t, fmt.Sprint(out, err), text)
}

func (s *space) awaitRevert(name string, phase v1alpha1.RevertPhase) {
	s.t.Helper()
	s.until("the revert to be "+string(phase), func() bool { return s.object(name).Status.Revert.Phase == phase })
}

// TestRevert reverts a claim to a VolumeSnapshot, undoes that, and reverts to a point in time.
func TestRevert(t *testing.T) {
	parallel(t)
	startSnapshotController(t)
	b, outer := newBackup(t), newLocalSpace(t)
	outer.backedClass(b, "keepFor: 0s, ship: 1s,")
	s := outer.neighbor("app")
	for name, parameters := range map[string]string{"files": "", "block": "mode: block"} {
		s.apply(claimedStatefulSet(name, s.immediate(name, parameters), "1Gi", fingerprinter()))
	}
	for _, name := range []string{"files", "block"} {
		p, claim := s.ready(name+"-0"), "data-"+name+"-0"
		volume, uid := s.bound(claim), s.claim(claim).UID
		s.writeRandom(p.Name, "/data/file", 16)
		first := s.inPod(p.Name, "mkdir /data/dir; echo a >/data/dir/a; sync; "+fingerprint)
		s.volumeSnapshot(name, claim)
		second := s.inPod(p.Name, "rm -r /data/dir; echo b >/data/b; dd if=/dev/urandom of=/data/file bs=4k seek=9 count=50 "+
			"conv=notrunc 2>/dev/null; sync; "+fingerprint)

		require.Contains(t, s.mustRemora("snapshot", "revert", claim+"@"+name, "--restart"), "to undo that")
		p, seen := s.seenAtStart(p)
		require.Equal(t, first, seen)
		s.awaitEvent(claim, "VolumeReverted", "before-revert-")
		s.mustRemora("snapshot", "revert", s.object(volume).Status.Revert.Safety, "--restart")
		p, seen = s.seenAtStart(p)
		require.Equal(t, second, seen)

		s.kubectl("annotate", "pvc", claim, v1alpha1.AnnotationRevert+"="+s.object(volume).Status.Revert.Safety+"/1")
		s.awaitEvent(claim, "RevertSkipped", "has no effect")

		s.mustRemora("snapshot", "create", claim)
		third := s.inPod(p.Name, "echo c >/data/c; sync; sync /data/c; "+fingerprint)
		at := time.Now()
		s.inPod(p.Name, "sleep 2; rm /data/file; sync; sync /data")
		s.waitForShippedLog(p.Name, at)
		s.mustRemora("snapshot", "revert", claim, "--at", at.Format(time.RFC3339Nano), "--restart")
		_, seen = s.seenAtStart(p)
		require.Equal(t, third, seen)
		require.Equal(t, uid, s.claim(claim).UID)
		s.requireSameReplicas(volume)
	}
}

// TestBadReverts checks that each refusal names its cause and leaves the data intact.
func TestBadReverts(t *testing.T) {
	parallel(t)
	b, s, class := newSnapshotSpace(t)
	s.apply(claimedStatefulSet("db", class, "1Gi", fingerprinter()))
	s.apply(claim("other", class, "1Gi"))
	p, volume := s.ready("db-0"), s.bound("data-db-0")
	s.writeRandom(p.Name, "/data/file", 8)
	s.mustRemora("snapshot", "create", "data-db-0", "--name", "corrupt")
	for _, path := range b.packs(t) {
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		if len(content) > 1<<20 {
			content[len(content)/2]++
			require.NoError(t, os.WriteFile(path, content, 0o600))
		}
	}
	s.mount("other")
	s.mustRemora("snapshot", "create", "other", "--name", "foreign")
	s.writeRandom(p.Name, "/data/file", 4)
	current := s.inPod(p.Name, fingerprint)

	s.refusedRevert("was not taken of data-db-0", "data-db-0@foreign")
	s.kubectl("annotate", "pvc", "data-db-0", v1alpha1.AnnotationRevert+"=foreign/1")
	s.awaitEvent("data-db-0", "RevertFailed", "was taken of another volume")
	s.refusedRevert("no such snapshot", "data-db-0@typo")
	s.refusedRevert("has failed, and the data is unchanged", "data-db-0", "--at", "-1s")

	s.mustRemora("snapshot", "revert", "corrupt", "--wait=0")
	s.awaitRevert(volume, v1alpha1.RevertWaiting)
	s.awaitDoctor("waiting for these pods to end: db-0")
	require.Contains(t, s.mustRemora("snapshot", "revert", "data-db-0", "--cancel"), "the data is unchanged")
	require.Equal(t, p.UID, s.pod(p.Name).UID)

	s.refusedRevert("the snapshot is unusable", "corrupt", "--restart")
	_, seen := s.seenAtStart(p)
	require.Equal(t, current, seen)
}

// TestRevertSurvivesNodeLoss cuts the power of the node that writes a revert.
func TestRevertSurvivesNodeLoss(t *testing.T) {
	b, s, class := newSnapshotSpace(t)
	s.restoreNodesAfterTest()
	s.apply(claimedStatefulSet("db", class, "1Gi", fingerprinter()))
	p, volume := s.ready("db-0"), s.bound("data-db-0")
	s.writeRandom(p.Name, "/data/file", 96)
	want := s.inPod(p.Name, fingerprint)
	s.mustRemora("snapshot", "create", "data-db-0", "--name", "monday")
	s.writeRandom(p.Name, "/data/file", 96)
	s.inSync(volume, 3)

	b.bandwidth.Store(rate.NewLimiter(16<<20, 1<<20))
	s.mustRemora("snapshot", "revert", "monday", "--wait=0")
	s.awaitRevert(volume, v1alpha1.RevertWaiting)
	s.kubectl("delete", "pod", p.Name)
	s.awaitRevert(volume, v1alpha1.RevertWriting)
	read := b.packBytes.Load()
	s.until("a part of the revert", func() bool { return b.packBytes.Load() > read+32<<20 })
	b.bandwidth.Store(rate.NewLimiter(1<<20, 1<<20))
	require.Equal(t, corev1.PodPending, s.pod(p.Name).Status.Phase)
	lost := s.revertLog(volume, "starting").node
	s.clusterCommand("node-kill", lost)
	b.bandwidth.Store(nil)

	s.awaitRevert(volume, v1alpha1.RevertSucceeded)
	rest := s.revertLog(volume, "completed")
	require.NotEqual(t, lost, rest.node)
	require.Less(t, rest.Bytes, 96<<20, "the revert must resume, not start over")
	s.clusterCommand("node-up", lost)
	_, seen := s.seenAtStart(p)
	require.Equal(t, want, seen)
	s.requireSameReplicas(volume)
}

// TestRevertTime reports how long reverts take on a volume of 1 GiB and on a larger one, after random
// writes of 64 KiB. It checks that the bytes written follow the bytes changed.
func TestRevertTime(t *testing.T) {
	b, outer := newBackup(t), newLocalSpace(t)
	outer.systemSecret(outer.name, "--from-literal=AWS_ACCESS_KEY_ID="+b.access, "--from-literal=AWS_SECRET_ACCESS_KEY="+b.secret)
	outer.class(outer.name, fmt.Sprintf(`{replicas: 1, keepFor: 0s, bucket: {url: %q, secret: %s, recoveryKey: %s}}`, b.url, outer.name, b.public))
	s := outer.neighbor("app")
	class, container := s.immediate("one", ""), s.loadFio()
	sizes := map[string]int{"small": 1, "large": *revertLarge}
	for name, gibibytes := range sizes {
		s.apply(claimedStatefulSet(name, class, fmt.Sprint(gibibytes+1, "Gi"), container))
		s.ready(name + "-0")
		s.fio(name+"-0", fmt.Sprintf("--size=%dg --rw=write --bs=1m --direct=1 --end_fsync=1 --buffer_compress_percentage=90", gibibytes))
		s.mustRemora("snapshot", "create", "data-"+name+"-0", "--name", name)
	}
	cases := []struct {
		name      string
		mebibytes int
		took      []time.Duration
	}{{name: "small", mebibytes: 10}, {name: "large", mebibytes: 10}, {name: "large", mebibytes: 10 * *revertLarge}}
	for round := range 5 {
		for i, c := range cases {
			// The blocks of the previous revert would count as changed since an older snapshot.
			p, target := s.ready(c.name+"-0"), fmt.Sprintf("%s-%d-%d", c.name, round, i)
			s.mustRemora("snapshot", "create", "data-"+p.Name, "--name", target)
			s.fio(p.Name, fmt.Sprintf("--size=%dg --io_size=%dm --rw=randwrite --bs=64k --direct=1 --end_fsync=1 --randseed=%d",
				sizes[c.name], c.mebibytes, round+1))
			began := time.Now()
			s.mustRemora("snapshot", "revert", target, "--restart")
			cases[i].took = append(cases[i].took, time.Since(began))
			t.Logf("round %d, %d MiB in %d GiB: %v", round, c.mebibytes, sizes[c.name], cases[i].took[round])
			s.podAfter(p)
			written := s.revertLog(s.bound("data-"+p.Name), "completed").Bytes
			require.GreaterOrEqual(t, written, c.mebibytes<<20)
			require.LessOrEqual(t, written, c.mebibytes<<20*3/2)
		}
	}
	for _, c := range cases {
		t.Logf("FIGURE revert of %d MiB in %d GiB: %s", c.mebibytes, sizes[c.name], quantiles(c.took))
	}
}

// revertEntry is a keeper's log entry about a revert.
type revertEntry struct {
	Time               time.Time
	Msg, Volume, Phase string
	Bytes              int
	Took               time.Duration
	node               string
}

// revertLog returns the newest entry about the phase Writing whose message has a prefix.
func (s *space) revertLog(volume, prefix string) (newest revertEntry) {
	for node, keeper := range s.readyPods("keeper") {
		for _, text := range regexp.MustCompile(`\{.*of a revert.*`).FindAllString(s.latestLogOnNode(keeper, "keeper"), -1) {
			e := revertEntry{node: node}
			require.NoError(s.t, json.Unmarshal([]byte(text), &e))
			if e.Volume == volume && e.Phase == string(v1alpha1.RevertWriting) && strings.HasPrefix(e.Msg, prefix) && e.Time.After(newest.Time) {
				newest = e
			}
		}
	}
	require.NotEmpty(s.t, newest.node)
	s.t.Logf("%s: %s, phase=Writing, %d bytes, %v", newest.node, newest.Msg, newest.Bytes, newest.Took)
	return newest
}
