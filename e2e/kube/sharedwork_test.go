//go:build kube

package kube

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// onMount runs a script with the node's programs, in a mount namespace that has a pod's claim at /mnt. $N is the
// pod's name. It may be called from any goroutine.
func (s *space) onMount(p *corev1.Pod, script string) string {
	bind := fmt.Sprintf("mount --bind /var/lib/kubelet/pods/%s/volumes/kubernetes.io~csi/pvc-*/mount /mnt; cd /mnt; N=%s\n", p.UID, p.Name)
	out, err := exec.CommandContext(s.t.Context(), filepath.Join(s.k.root, "bin", "cluster"), "exec", p.Spec.NodeName,
		"unshare", "-m", "sh", "-ec", bind+script).CombinedOutput()
	assert.NoError(s.t, err, "%s", out)
	return string(out)
}

// TestSharedPrograms runs git, SQLite and ccache on one claim from three nodes at once.
func TestSharedPrograms(t *testing.T) {
	parallel(t)
	s := newLocalSpace(t)
	s.apply(sharedAcrossNodes("shared", "remora-shared", "1Gi"))
	for _, node := range otherThan() {
		s.apply(barePod(node, "", usesClaim("shared")+selectNode(node), idleContainer()))
	}
	pods := []*corev1.Pod{s.ready("n1"), s.ready("n2"), s.ready("n3")}
	s.onMount(pods[0], `git init -q --bare -b main bare; sqlite3 db 'create table t(pod, n); insert into t values (0, 0)'
		mkdir src; for n in $(seq 30); do echo "int f$n(void) { return $n; }" >src/$n.c; done
		(echo '#include <stdio.h>'; seq -f 'int f%g(void);' 30; echo "int main(void) { printf(\"%d\", $(seq -s+ -f 'f%g()' 30)); }") >src/0.c
		printf 'VPATH = ../src\nCC = ccache gcc\nsum: $(addsuffix .o,$(shell seq 0 30))\n\t$(CC) -o $@ $^\n' >src/Makefile
		echo 0 >count`)
	var running sync.WaitGroup
	for _, p := range pods {
		running.Go(func() {
			s.onMount(p, `for n in $(seq 30); do
				sqlite3 -cmd '.timeout 120000' db "begin immediate; insert into t select '$N', max(n)+1 from t; commit"; done`)
		})
		running.Go(func() {
			s.onMount(p, `git init -q -b main work-$N; cd work-$N; git config user.name pod; git config user.email pod@example.com
				for n in 1 2 3; do echo $n >$N-$n; git add .; git commit -qm $N
				until git push -q ../bare main 2>/dev/null; do git pull -q --rebase ../bare main || sleep 0.1; done; done`)
		})
		running.Go(func() {
			assert.Equal(t, "465465", s.onMount(p, `export CCACHE_DIR=/mnt/ccache CCACHE_LOGFILE=$(mktemp)
				for n in 1 2; do mkdir build-$N-$n; make -s -j4 -C build-$N-$n -f ../src/Makefile; build-$N-$n/sum; done
				cp $CCACHE_LOGFILE ccache-$N.log; rm $CCACHE_LOGFILE`))
		})
		running.Go(func() { // counts as ccache does, but never breaks the lock
			s.onMount(p, `for n in $(seq 30); do
				until ln -s $N count.lock 2>/dev/null; do [ $((retries += 1)) -lt 12000 ]; sleep 0.05; done
				read c <count; echo $((c+1)) >count.$N; mv count.$N count; rm count.lock; done`)
		})
	}
	running.Wait()
	require.Equal(t, "ok\n91|90\n9\n", s.onMount(pods[1], `sqlite3 db 'pragma integrity_check; select count(distinct n), max(n) from t'
		git -C bare fsck --no-dangling --no-progress; git -C bare ls-tree --name-only main | wc -l`))
	require.Equal(t, "90\n", s.onMount(pods[2], "cat count"))

	log := s.onMount(pods[2], "cat ccache-*.log")
	require.GreaterOrEqual(t, strings.Count(log, "Result: direct_cache_hit")+strings.Count(log, "Result: preprocessed_cache_hit"), 3*31)
	counted := s.onMount(pods[2], `CCACHE_DIR=/mnt/ccache ccache --print-stats |
		awk '/^((direct|preprocessed)_cache_hit|cache_miss)/ {n += $2} END {printf "%d", n}'`)
	// ccache breaks a lock after two seconds, so it can lose counts on a busy machine.
	if broken := strings.Count(log, "] Breaking "); broken > 0 {
		t.Logf("ccache broke %d locks, and counted %s of %d compilations", broken, counted, 6*31)
		return
	}
	require.Equal(t, strconv.Itoa(6*31), counted, "ccache counts under a lock")
}

// TestRemoteConformance runs package conformance on a shared volume, and on a remote mount of an ordinary one.
func TestRemoteConformance(t *testing.T) {
	parallel(t)
	classes := newLocalSpace(t)
	classes.class(classes.name, "{"+witnessedRemotely+" keepFor: 0s}")
	class := classes.storageClass("remote", "volumeBindingMode: WaitForFirstConsumer, parameters: {class: "+classes.name+"}")
	s := classes.neighbor("app")
	s.apply(sharedAcrossNodes("shared", "remora-shared", "4Gi") + "\n---\n" + claim("sole", class, "4Gi"))
	tools := filepath.Join(s.k.root, "bin", "tools")
	require.NoError(t, buildTools(t.Context(), s.k.root, tools))
	for _, name := range []string{"shared", "sole"} {
		s.apply(barePod(name, "", usesClaim(name)+selectNode("n3"), idleContainer()))
		p := s.ready(name)
		require.True(t, s.object(s.bound(name)).KeeperOwned())
		t.Log(name, s.onMount(p, "chown 0:0 .; chmod 00755 .; mkdir -m 0755 checks; "+tools+" conformance /mnt/checks"))
	}
}

// TestSharedCrowd has all clients of a claim write and read at once, while the sidecar of one is frozen in the
// middle of its writes.
func TestSharedCrowd(t *testing.T) {
	classes := newFaultySpace(t)
	classes.class(classes.name, "{replicas: 3, keepFor: 0s, sidecar: {resources: {requests: {cpu: 5m, memory: 16Mi}}}}")
	class := classes.storageClass("crowd", "volumeBindingMode: WaitForFirstConsumer, parameters: {sharing: cluster, class: "+classes.name+"}")
	s := classes.neighbor("app")
	const work = "until [ -e /data/go ]; do sleep 3; done; dd if=/dev/zero of=/data/$HOSTNAME bs=1M count=12 conv=fsync && " +
		"cat /data/sample >/dev/null && ls -l /data/tree >/dev/null && touch /data/done/$HOSTNAME; exec tools wait"
	manifest := sharedAcrossNodes("shared", class, "20Gi")
	for n := range *crowd {
		manifest += "\n---\n" + barePod(fmt.Sprint("p", n), "", usesClaim("shared")+selectNode(otherThan()[n%3]), shell("app", "data", work))
	}
	s.apply(manifest)
	for n := range *crowd {
		s.ready(fmt.Sprint("p", n))
	}
	volume := s.bound("shared")
	s.inSync(volume, 3)
	require.Len(t, s.object(volume).Status.Clients, *crowd)
	probe := func() time.Duration {
		began := time.Now()
		s.onMount(s.pod("p1"), "for n in $(seq 50); do echo $n >probe; flock probe cat probe >/dev/null; rm probe; done")
		return time.Since(began) / 50
	}
	alone := probe()
	s.inPod("p0", "mkdir /data/done /data/tree; cd /data/tree; seq 30 | xargs touch; head -c 8m /dev/urandom >/data/sample; dd if=/dev/zero of=/data/endless bs=1M count=4096 >/dev/null 2>&1 &")
	sidecar := s.processes(s.pod("p0"), "remora")
	pid, _, _ := strings.Cut(sidecar[len(sidecar)-1], " ")
	s.nodeShell("n1", "kill -STOP "+pid)
	defer s.nodeShell("n1", "kill -CONT "+pid+" || true")
	beside := probe()
	s.inPod("p1", "touch /data/go")
	s.until("all other clients to finish", func() bool {
		return len(strings.Fields(s.inPod("p1", "ls /data/done"))) >= *crowd-1
	})
	peak := 0 // of all keepers, because a machine with too few CPUs makes the owner change
	for _, node := range otherThan() {
		status := s.nodeShell(node, "grep VmHWM /proc/$(pgrep -f -- '^/bin/remora .*--keeper .*/"+s.name+"')/status")
		kib, err := strconv.Atoi(strings.Fields(status)[1])
		require.NoError(t, err)
		peak = max(peak, kib>>10)
	}
	t.Logf("FIGURE %d clients: a keeper peaks at %d MiB; a round of calls takes %v, and %v beside a frozen client", *crowd, peak, alone, beside)
	require.LessOrEqual(t, peak, 300)
}
