package e2e

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// TestRequestsHappenOnce checks that a FUSE request takes effect exactly once when the kernel
// resends it after a sidecar crash. A repeated mkdir would return EEXIST, a repeated unlink would
// return ENOENT, and a repeated rename could destroy a file that has reused the name.
func TestRequestsHappenOnce(t *testing.T) {
	t.Parallel()
	requireExactlyOnce(t, startOne(t))
}

// TestKernelWithoutResend simulates Linux before 6.9, which does not resend FUSE requests. After a
// kill or an upgrade, the new sidecar must recover the pending requests from the file that the
// holder keeps, so that applications see no error.
func TestKernelWithoutResend(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	needRoot(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), statefulSet(1, "4Gi"), "--sidecar-arg=--no-resend")
	c := i.worker("", "unlinked", i.mount("db-0")+"/file").dialog()
	c.expect("unlinked")
	requireExactlyOnce(t, i, func() {
		for range 3 {
			t.Log(strings.TrimSpace(i.upgrade("db-0").run(time.Minute)))
		}
		c.send("go on")
		c.expect("used")
		i.killSidecar("db-0")
		c.send("go on")
		c.ok(time.Minute)
		require.NotContains(t, i.out.String(), "remounted the volume")
		require.NotContains(t, i.out.String(), "will remount the volume")
		require.NotContains(t, i.out.String(), "remounting")
	})
}

// TestWaitingFsyncs checks that many fsyncs can wait for unavailable replicas without blocking
// lookups and reads. The fsyncs must complete when the replicas return, even if the sidecar was
// restarted meanwhile.
func TestWaitingFsyncs(t *testing.T) {
	t.Parallel()
	needRoot(t)
	for _, noResend := range []string{"false", "true"} {
		t.Run("no-resend="+noResend, func(t *testing.T) {
			t.Parallel()
			i := start(t, filepath.Join(tempDir(t), "dev"), replicated(1), "--sidecar-arg=--no-resend="+noResend)
			i.inSync("db-0")
			mount := i.mount("db-0")
			i.program("", nil, "sh", "-c", "mkdir $0/sub && echo content >$0/sub/file && sync $0/sub/file", mount).run(time.Minute)
			c := i.worker("", "fsyncs", mount).dialog()
			c.expect("written")
			var keepers []podStatus
			for _, p := range i.status().Pods {
				if len(p.Volumes) == 0 {
					keepers = append(keepers, p)
					i.signal(p, syscall.SIGSTOP)
					t.Cleanup(func() { i.signal(p, syscall.SIGCONT) })
				}
			}
			require.Len(t, keepers, 2)
			c.send("go on")
			for range 20 {
				i.program("", nil, "sh", "-c", "! stat $0/nothing 2>/dev/null && ls $0/sub && dd if=$0/sub/file iflag=direct status=none", mount).run(time.Minute)
			}
			select {
			case <-c.done:
				require.FailNow(t, "fsync completed without a quorum", c.out.String())
			default:
			}
			pid := i.served("db-0", 0)
			require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
			for _, p := range keepers {
				i.signal(p, syscall.SIGCONT)
			}
			c.ok(time.Minute)
			i.served("db-0", pid)
		})
	}
}

// requireExactlyOnce repeatedly kills the sidecar while workers change directory entries and write,
// read and sync files. It calls the functions in more while the workers still run, and finally
// compares the volume with the workers' models.
func requireExactlyOnce(t *testing.T, i *instance, more ...func()) {
	const processes, kills = 8, 20
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	dir, stop := filepath.Join(i.mount("db-0"), "names"), filepath.Join(tempDir(t), "stop")
	i.program("", nil, "mkdir", "-p", dir+"/a", dir+"/b").run(time.Minute)
	i.program("", nil, "sh", "-c", `echo 0 >"$0"/count`, dir).run(time.Minute)
	var all []*child
	for p := range processes {
		all = append(all, i.worker("", "names", dir, stop, strconv.Itoa(p), strconv.FormatUint(seed+uint64(p), 10)).start())
	}
	random := i.worker("", "random", i.mount("db-0"), stop, strconv.FormatUint(seed, 10)).start()
	r := rand.New(rand.NewPCG(seed, 1))
	for range kills {
		time.Sleep(time.Duration(r.IntN(80)) * time.Millisecond) // let the workers run between kills
		i.killSidecar("db-0")
		for _, c := range append([]*child{random}, all...) {
			select {
			case <-c.done:
				require.FailNow(t, "a worker's system call failed unexpectedly", "seed %d: %v\n%s", seed, c.err, c.out.String())
			default:
			}
		}
	}
	for _, do := range more {
		do()
	}
	require.NoError(t, os.WriteFile(stop, nil, 0o644))
	t.Log(strings.TrimSpace(random.ok(time.Minute)))
	var want []string
	calls, counted := 0, 0
	for _, c := range all {
		output := lines(c.ok(time.Minute))
		calls += number(t, c.out.String(), "calls ")
		counted += number(t, c.out.String(), "counted ")
		want = append(want, output[:len(output)-2]...)
	}
	slices.Sort(want)
	t.Logf("%d kills, %d calls, %d files at the end", kills, calls, len(want))
	compare := func(when string) {
		t.Helper()
		require.Equal(t, want, names(i.worker("", "describe", dir).run(time.Minute)), "seed %d, %s", seed, when)
		require.Equal(t, strconv.Itoa(counted)+"\n", i.program("", nil, "cat", dir+"/count").run(time.Minute), when)
	}
	compare("before the remount")
	i.stop()
	i.startAgain()
	compare("after the remount")
}

var described = regexp.MustCompile(`^("/[ab]/.*" ino=\d+ )mode=\d+ (nlink=\d+ ).*?(?:ctime=\S+) ?(\S*)`)

// names converts the output of the describe worker into the format in which changeNames prints its
// files.
func names(text string) []string {
	var all []string
	for _, line := range lines(text) {
		if m := described.FindStringSubmatch(line); m != nil {
			all = append(all, strings.TrimSpace(m[1]+m[2]+m[3]))
		}
	}
	slices.Sort(all)
	return all
}
