package fsx

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/remora-storage/remora/e2e/supervisor"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
)

var coldTime = flag.Duration("cold-time", 0, "how long TestColdFiles keeps starting new batches")

// TestColdFiles is like TestFiles, on a volume that holds five times its local limit (evictAbove)
// and whose bucket has transient failures. A file marked with user.remora.keep uses up the whole
// limit, so the files under test are evicted as early as possible.
func TestColdFiles(t *testing.T) {
	longtest.Skip(t)
	supervisor.Need(t)
	objects := faulty.New()
	var gets atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/pack/") {
			gets.Add(1)
		}
		objects.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	t.Setenv("AWS_ACCESS_KEY_ID", "access")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	class := "        data.remora.dev/class: cold\n" +
		"---\n{apiVersion: remora.dev/v1alpha1, kind: VolumeClass, metadata: {name: cold}, " +
		"spec: {replicas: 1, evictAbove: 16Mi}}\n"
	dev := programs.Start(t, filepath.Join(tempDir(t), "dev"), annotated+class,
		"--bucket="+server.URL+"/volumes")
	i := &instance{t: t, dir: dev.Dir, mount: dev.Mount("db-0"), out: dev.Out, supervised: dev}
	run(t, "sh", "-ec", "cd "+i.mount+"; touch kept; setfattr -n user.remora.keep kept; "+
		"head -c 16M /dev/zero >kept; seq 9000000 >old; sha256sum old >sum")
	objects.Fail(faulty.Faults{Seed: rand.Uint64(), Passing: .01, Lost: .01, Late: .01, Stall: time.Millisecond})
	k, done := newKiller(i, rand.Uint64()), 0
	for end := time.Now().Add(*coldTime); done == 0 || time.Now().Before(end); done += *seeds * *ops {
		batches(t, batch{dir: i.mount, place: "volume", workRole: "exercise", verifyRole: "verify"}, func(b *batch, _ int) {
			all := b.exercise()
			for turn := 0; slices.ContainsFunc(all, (*worker).runs) && (turn == 0 || time.Now().Before(end)); turn++ {
				i.forceEviction(all)
				if k.left > 0 && k.r.IntN(4) == 0 {
					k.kill()
				}
			}
			k.wait(t, all, false, func(n int) string { return repeatFiles(t.Name(), b.seeds[n]) })
			k.remount()
			b.finish(all)
		})
	}
	t.Logf("%d operations, %d reads of packs, %v", done, gets.Load(), k)
	run(t, "sh", "-ec", "cd "+i.mount+"; sha256sum -c sum")
	i.check()
}

func (w *worker) runs() bool {
	select {
	case <-w.done:
		return false
	default:
		return true
	}
}

// forceEviction lets the workers run briefly, then pauses them. Meanwhile, it drops their files
// from the page cache and reads other content, which displaces their files from the local disk.
func (i *instance) forceEviction(all []*worker) {
	signal := func(after time.Duration, s syscall.Signal) {
		time.Sleep(after) // only paces the test
		for _, w := range all {
			_ = w.cmd.Process.Signal(s) // the worker may have exited
		}
	}
	signal(300*time.Millisecond, syscall.SIGSTOP)
	run(i.t, "sh", "-c", fmt.Sprintf("cd %s; find [0-9]* -type f -exec dd if={} iflag=nocache count=0 ';'; "+
		"dd if=old of=/dev/null bs=1M iflag=direct count=5 skip=%d", i.mount, rand.IntN(60)))
	signal(2*time.Second, syscall.SIGCONT)
}
