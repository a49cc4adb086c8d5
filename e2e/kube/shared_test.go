//go:build kube

package kube

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/internal/sharedload"
)

func sharedAcrossNodes(name, class, size string) string {
	return strings.Replace(claim(name, class, size), "ReadWriteOnce", "ReadWriteMany", 1)
}

// sharedWriters are the pods n1, n2 and n3, which run package sharedload on the nodes of those names.
type sharedWriters struct {
	*space
	volume string
	seen   map[string]int // the length of each pod's log at the last call of advance
}

func (s *space) startSharedWriters() *sharedWriters {
	manifest := sharedAcrossNodes("shared", "remora-shared", "1Gi")
	for _, node := range otherThan() {
		manifest += "\n---\n" + tolerateNodeLoss(barePod(node, "", usesClaim("shared")+selectNode(node)+" restartPolicy: Never,",
			shell("app", "data", "tools share /data write "+node+"; exec tools wait")))
	}
	s.apply(manifest)
	for _, node := range otherThan() {
		s.ready(node)
	}
	w := &sharedWriters{space: s, volume: s.bound("shared"), seen: map[string]int{}}
	s.inSync(w.volume, 3)
	w.advance(otherThan()...)
	return w
}

func (w *sharedWriters) owner() string { return w.object(w.volume).Status.OwnerNode }

// advance waits until the pods complete further rounds, and returns the longest since the last call.
func (w *sharedWriters) advance(pods ...string) (longest time.Duration) {
	for _, name := range pods {
		pod := w.pod(name)
		log := w.logOnNode(pod, "app")
		lines := strings.Count(log, "\n")
		w.until("rounds in "+name, func() bool {
			log = w.logOnNode(pod, "app")
			require.NotContains(w.t, log, "FAILED")
			return strings.Count(log, "\n") > lines+1
		})
		_, its := sharedload.Progress(log[w.seen[name]:])
		longest, w.seen[name] = max(longest, its), len(log)
	}
	return longest
}

// finish stops the writers in the given pods, and requires that the volume has exactly their rounds.
func (w *sharedWriters) finish(killed int, pods ...string) {
	w.inPod(pods[0], "touch /data/stop")
	for _, name := range pods {
		w.until(name+" to stop", func() bool { return strings.Contains(w.logs(name, "app"), "stopped") })
	}
	counted := w.inPod(pods[0], fmt.Sprint("tools share /data check ", killed))
	for _, name := range pods {
		rounds, _ := sharedload.Progress(w.logs(name, "app"))
		require.Contains(w.t, strings.Fields(counted), fmt.Sprintf("%s=%d", name, rounds))
	}
	w.t.Log("rounds:", strings.Fields(counted))
}

// requireCurrentCache checks that a pod caches a directory, and sees at once that another pod has rebuilt it.
func (w *sharedWriters) requireCurrentCache() {
	w.inPod("n1", "mkdir /data/site; echo old >/data/site/index")
	hits := regexp.MustCompile(`remora_shared_cache_hits_total\S* [1-9]`)
	w.until("hits in the cache", func() bool {
		require.Equal(w.t, "old\n", w.inPod("n3", "cat /data/site/*"))
		_, text := w.scrape(w.pod("n3").Status.PodIP+":9440", "")
		return hits.MatchString(text)
	})
	w.inPod("n1", "rm -r /data/site; mkdir /data/site; echo new >/data/site/page")
	require.Equal(w.t, "new\n", w.inPod("n3", "cat /data/site/*"))
}

// requireDirectoryLock checks that a pod cannot write under a lock on a directory that another pod holds.
func (w *sharedWriters) requireDirectoryLock() {
	var first sync.WaitGroup
	holder := w.pod("n1")
	first.Go(func() {
		w.onMount(holder, `mkdir store; timeout 60 flock store sh -c 'touch store/first; until [ -e store/end ]; do sleep 0.2; done'`)
	})
	refusal := w.onMount(w.pod("n2"), `timeout 60 sh -c 'until [ -e store/first ]; do sleep 0.2; done'
		LC_ALL=C flock store touch store/second 2>&1 || true`)
	w.onMount(w.pod("n3"), "touch store/end")
	first.Wait()
	require.Contains(w.t, refusal, "busy")
	w.awaitEvent(w.volume, "SharingConflict", "because pod n1 has locked that too")
	out, _ := w.remora("doctor")
	require.Contains(w.t, out, "pod n2 cannot write")
}

// TestSharedAcrossNodes writes from three nodes while a sidecar is killed, the claim grows and the owner's
// keeper is replaced.
func TestSharedAcrossNodes(t *testing.T) {
	s := newLocalSpace(t)
	w := s.startSharedWriters()
	s.kill(s.pod("n2"), "remora")
	t.Log("pause after a killed sidecar:", w.advance(otherThan()...))
	w.requireCurrentCache()
	inode := s.inPod("n3", "mkdir /data/logs && touch /data/logs/today && stat -c %i /data/logs/today")
	require.Equal(t, "/logs/today\n", s.mustRemora("trace", "path", w.volume, strings.TrimSpace(inode)))
	s.expand("shared", "2Gi")
	require.Contains(t, s.inPod("n3", "df -m /data"), " 2048 ")
	owner := w.owner()
	s.awaitKubeletStats(otherThan(owner)[0], "shared")
	s.stopKeeper(owner)
	t.Log("pause during the replacement of the owner's keeper:", w.advance(otherThan()...))
	require.NotEqual(t, owner, w.owner())
	s.waitForHealthyCluster()
	w.finish(0, otherThan()...)
	s.requireSameReplicas(w.volume)
	require.Contains(t, s.mustRemora("status"), "shared; the keeper on "+w.owner()+" owns it")
	s.mustRemora("doctor")
	w.requireDirectoryLock()
	s.kubectl("delete", "pod", "--all", "--timeout=2m")
	s.until("the clients to be removed", func() bool { return len(s.object(w.volume).Status.Clients) == 0 })
}

// TestSharedNodeLoss kills the owner's keeper, cuts off a node whose pod holds a lock, and kills the
// owner's node.
func TestSharedNodeLoss(t *testing.T) {
	s := newFaultySpace(t)
	w := s.startSharedWriters()
	s.kill(s.readyPods("keeper")[w.owner()], "keeper")
	t.Log("pause after the owner's keeper was killed:", w.advance(otherThan()...))
	s.waitForHealthyCluster()
	s.inSync(w.volume, 3)

	cut := w.owner()
	others := otherThan(cut)
	const hold = "exec tools append /data/guarded $HOSTNAME"
	s.apply(tolerateNodeLoss(barePod("holder", "", usesClaim("shared")+selectNode(cut), shell("app", "data", hold))))
	holder := s.ready("holder")
	s.until("the lock", func() bool { return strings.Contains(s.logOnNode(holder, "app"), "locked") })
	s.apply(barePod("waiter", "", usesClaim("shared")+selectNode(others[0]), shell("app", "data", hold)))
	waiter := s.ready("waiter")
	w.advance(otherThan()...)
	require.NotContains(t, s.logOnNode(waiter, "app"), "locked")
	began := time.Now()
	s.clusterCommand("node-cut", cut)
	s.inPod(others[0], "echo x >/data/probe")
	t.Log("a write succeeded after the owner's node was cut off:", time.Since(began).Round(100*time.Millisecond))
	s.until("the lock to pass on", func() bool { return strings.Contains(s.logOnNode(waiter, "app"), "locked") })
	t.Log("its lock was released after", time.Since(began).Round(time.Second), "; longest round:", w.advance(others...))
	s.clusterCommand("node-resume", cut)
	s.until("an error in the old holder", func() bool { return strings.Contains(s.logOnNode(holder, "app"), "ended") })
	s.awaitEvent("holder", "VolumeFenced", "released its locks")
	s.until("doctor to name the fenced pod", func() bool {
		out, _ := s.remora("doctor")
		return strings.Contains(out, "delete pod holder")
	})
	require.Equal(t, []string{"holder", "waiter"}, slices.Compact(strings.Fields(s.inPod(others[1], "cat /data/guarded"))))
	s.waitForHealthyCluster()
	s.kubectl("delete", "pod", "holder", "waiter", cut, "--timeout=2m")
	s.inSync(w.volume, 3)

	killed := w.owner()
	w.advance(others...)
	others = otherThan(cut, killed)
	began = time.Now()
	s.clusterCommand("node-kill", killed)
	s.inPod(others[0], "echo x >/data/probe")
	t.Log("a write succeeded after the owner's node was killed:", time.Since(began).Round(100*time.Millisecond))
	t.Log("longest round:", w.advance(others...))
	w.finish(3-len(others), others...)
}

// TestSharedSnapshots restores a snapshot of a shared volume into a shared and an ordinary claim.
func TestSharedSnapshots(t *testing.T) {
	startSnapshotController(t)
	b, classes := newBackup(t), newLocalSpace(t)
	classes.backedClass(b, "keepFor: 0s,")
	class := classes.storageClass("shared", "volumeBindingMode: WaitForFirstConsumer, parameters: {sharing: cluster, class: "+classes.name+"}")
	s := classes.neighbor("app")
	s.apply(sharedAcrossNodes("source", class, "1Gi") + "\n---\n" + barePod("holder", "", usesClaim("source"),
		shell("app", "data", "exec tools lock /data/lock -hold")))
	s.ready("holder")
	s.mount("source")
	sum := s.writeRandom("source", "/data/file", 8)
	require.Contains(t, s.inPod("source", "! tools lock /data/lock"), "resource temporarily unavailable")
	s.volumeSnapshot("first", "source")
	t.Log(s.mustRemora("snapshot", "create", "second", "--volume", "source"))
	s.writeRandom("holder", "/data/file", 1)
	s.apply(fromSnapshot(sharedAcrossNodes("shared", class, "1Gi"), "first") + "\n---\n" + fromSnapshot(claim("plain", class, "1Gi"), "first"))
	for _, name := range []string{"shared", "plain"} {
		s.mount(name)
		require.Equal(t, sum, s.inPod(name, "tools lock /data/lock && md5sum </data/file"), name)
		require.Equal(t, name == "shared", s.object(s.bound(name)).Shared())
		s.inSync(s.bound(name), 3)
	}
	s.until("the restored claim to release its source", func() bool { return s.object(s.bound("shared")).Status.Source.Kind == "" })
}

// TestSharedClone clones a shared volume that has one replica and no bucket, and mounts the clone elsewhere.
func TestSharedClone(t *testing.T) {
	parallel(t)
	s := newLocalSpace(t)
	class := s.storageClass("single", "volumeBindingMode: WaitForFirstConsumer, parameters: {sharing: cluster, class: "+singleClass+"}")
	s.apply(sharedAcrossNodes("source", class, "1Gi"))
	s.mount("source")
	sum := s.writeRandom("source", "/data/file", 4)
	s.apply(fromClaim(sharedAcrossNodes("clone", class, "1Gi"), "source"))
	s.mount("clone")
	node := otherThan(s.object(s.bound("clone")).Status.Members[0].Node)[0]
	s.apply(barePod("elsewhere", "", usesClaim("clone")+selectNode(node), idleContainer()))
	s.ready("elsewhere")
	require.Equal(t, sum, s.inPod("elsewhere", "md5sum </data/file"))
}
