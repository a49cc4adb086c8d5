package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// twoPods has a worker with open files in each of two pods of startShared.
type twoPods struct {
	*instance
	workers [2]*child
}

func (i *instance) twoPods(dir string) twoPods {
	i.inSharedPod(0, "mkdir "+dir+"; cd "+dir+"; mkdir store; for f in a b c d e lock; do printf old >$f; done").run(time.Minute)
	p := twoPods{instance: i}
	for n := range p.workers {
		p.workers[n] = i.worker("", "share-files", i.mount(fmt.Sprint("db-", n))+"/"+dir).dialog()
		i.t.Cleanup(p.workers[n].kill)
	}
	return p
}

// do has a pod's worker obey commands, each of which may end in " = RESULT".
func (p twoPods) do(pod int, commands ...string) {
	p.t.Helper()
	for _, c := range commands {
		command, want, fails := strings.Cut(c, " = ")
		if !fails {
			want = "ok"
		}
		p.t.Logf("db-%d: %s", pod, c)
		p.workers[pod].send(command)
		p.workers[pod].expect(want)
	}
}

// killAllSidecars also replaces the owner.
func (i *instance) killAllSidecars() {
	for n := range 3 {
		i.killSidecar(fmt.Sprint("db-", n))
		i.inSync("db-0")
	}
}

func (i *instance) requireConflict(pattern string) {
	i.t.Helper()
	require.Eventually(i.t, func() bool { return strings.Contains(i.supervised.Out.String(), pattern) }, time.Minute, 50*time.Millisecond,
		"no log has %q", pattern)
}

// sharedUses checks that what one pod does with an open file either works or fails in another, also after the
// sidecars and the owner have been replaced.
func sharedUses(i *instance) {
	i.acrossMounts("closed", "share-close")
	p := i.twoPods("uses")
	p.do(0, "open a rw", "map a rw", "store a one", "msync a") // a is mapped
	p.do(0, "open b rw", "map b rw", "load b = old")           // b will be overwritten
	p.do(1, "open b w", "write b two")
	p.do(0, "open c r", "map c r", "load c = old", "open d r", "read d = old", "open lock r")
	p.do(1, "open c w", "open d w", "open lock r")
	p.do(0, "open store r", "lock store", "open e w", "write e one")
	for _, version := range []string{"new", "end"} {
		p.do(1, "open a rw", "map a rw = ENODEV", "write a two = EBUSY", "read a = one", "close a")
		p.do(1, "write d "+version)
		p.do(0, "read d = "+version)
		p.do(1, "write c "+version)
		p.do(0, "lock lock", "load c = "+version, "store a "+version, "lock lock end")
		p.do(1, "open a r", "read a = "+version, "close a")
		p.do(0, "store a one", "msync a")
		p.do(1, "open store r", "lock store", "write d bad = EBUSY", "close store")
		if version == "new" {
			i.requireConflict("pod db-1 cannot map inode")
			i.requireConflict("because pod db-0 has locked that too")
			i.killAllSidecars()
		}
	}
	p.do(0, "store b one", "msync b = EBUSY", "lock lock", "lock lock end")
	p.do(1, "close b", "open b r", "read b = two")
	i.inSharedPod(0, "if sync -f . 2>/dev/null; then exit 1; fi; rm uses/b; sync -f .").run(time.Minute)

	p.do(0, "close a", "close store")
	p.do(1, "open a rw", "map a rw", "store a two", "msync a", "open store r", "lock store", "write c map")
	p.do(0, "await c map") // without a lock

	i.countUnderDirectoryLock()

	i.inSharedPod(0, "cp /bin/sleep uses/").run(time.Minute)
	running := i.inSharedPod(0, "exec uses/sleep 600").start()
	defer running.kill()
	require.Contains(i.t, i.inSharedPod(2, "until ! printf x 2>&1 >>uses/sleep; do sleep 0.5; done; cp /bin/true uses/sleep 2>&1 || true").
		run(time.Minute), "Text file busy")
}

// countUnderDirectoryLock has two pods increment a counter under short locks on its directory. Increments may be
// refused, but none that has succeeded may be lost.
func (i *instance) countUnderDirectoryLock() {
	const increments = `for i in $(seq 25); do
		flock counter sh -ec 'n=$(cat counter/n); echo $((n+1)) >counter/$0; mv counter/$0 counter/n' pod%d 2>/dev/null && echo counted
	done; true`
	i.inSharedPod(0, "mkdir counter; echo 0 >counter/n").run(time.Minute)
	other := i.inSharedPod(1, fmt.Sprintf(increments, 1)).start()
	out := i.inSharedPod(2, fmt.Sprintf(increments, 2)).run(time.Minute)
	other.ok(time.Minute)
	counted := strings.Count(out+other.out.String(), "counted")
	i.t.Logf("%d of 50 increments have succeeded", counted)
	require.Positive(i.t, counted)
	require.Equal(i.t, fmt.Sprintln(counted), i.inSharedPod(0, "cat counter/n").run(time.Minute))
}

// TestUsesWithDirectWrites is for kernels that cannot refuse a map. Its first use then fails.
func TestUsesWithDirectWrites(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	i := startShared(t, "--sidecar-arg=--direct-writes")
	i.acrossMounts("appended", "share-append")
	p := i.twoPods("uses")
	p.do(0, "open a rw", "map a rw", "store a one", "msync a")
	p.do(1, "open a rw", "read a = one", "map a rw", "store a two = SIGBUS")
	p.do(0, "load a = one")
}
