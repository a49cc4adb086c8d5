package e2e

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
)

// stallingBucket is a bucket whose downloads of packs wait while it is stalled.
type stallingBucket struct {
	http.Handler
	resumed atomic.Pointer[chan struct{}]
}

func (b *stallingBucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if resumed := b.resumed.Load(); resumed != nil && r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/pack/") {
		select {
		case <-*resumed:
		case <-r.Context().Done():
		}
	}
	b.Handler.ServeHTTP(w, r)
}

func (b *stallingBucket) stall() (resume func()) {
	resumed := make(chan struct{})
	b.resumed.Store(&resumed)
	return sync.OnceFunc(func() { close(resumed) })
}

// coldWait is a volume with the file "big", whose first 96 MiB are cold, and a stalled bucket.
type coldWait struct {
	*instance
	content []byte
	resume  func()
	queue   string // the file in fusectl that counts the pending requests
}

const coldWaitSize, coldWaitHot = 160 << 20, coldWaitSize - 1<<20

func startColdWait(t *testing.T, fs string) *coldWait {
	needRoot(t)
	objects := &stallingBucket{Handler: faulty.New()}
	bucket, dir := bucketOf(t, objects), filepath.Join(tempDir(t), "dev")
	w := &coldWait{content: make([]byte, coldWaitSize)}
	_, _ = rand.Read(w.content)
	w.instance = start(t, dir, withFS(withClass("{evictAbove: 32Mi}"), fs), bucket)
	w.onDisk("cat >big; sync big").input(string(w.content)).run(time.Minute)
	w.waitForArenaSize(32)
	w.stop()
	w.startAgain() // empties the page cache
	for _, at := range []int{coldWaitHot, coldWaitHot + 512<<10} {
		require.NoError(t, w.read(unix.O_DIRECT, at))
	}
	mount := w.mount("db-0")
	if fs != "" {
		mount = filepath.Join(w.dir, "pods/db-0/.data.disk")
	}
	var st unix.Stat_t
	require.NoError(t, unix.Stat(mount, &st))
	control := t.TempDir()
	require.NoError(t, unix.Mount("none", control, "fusectl", 0, ""))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(control, unix.MNT_DETACH)) })
	w.queue = fmt.Sprintf("%s/%d/waiting", control, unix.Major(st.Dev)<<20|unix.Minor(st.Dev))
	w.resume = objects.stall()
	t.Cleanup(w.resume)
	return w
}

// read reads one block of the file and compares it with what was written.
func (w *coldWait) read(flags, at int) error {
	f, err := os.OpenFile(filepath.Join(w.mount("db-0"), "big"), flags, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	block, err := unix.Mmap(-1, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Munmap(block) }()
	if _, err = f.ReadAt(block, int64(at)); err != nil {
		return err
	}
	return check(bytes.Equal(block, w.content[at:at+len(block)]), "wrong data at offset %d", at)
}

func (w *coldWait) sidecarLog() string {
	log, err := os.ReadFile(filepath.Join(w.dir, "logs", "db-0.log"))
	require.NoError(w.t, err)
	return string(log)
}

func (w *coldWait) awaitPending(n int) {
	w.t.Helper()
	require.Eventually(w.t, func() bool {
		text, _ := os.ReadFile(w.queue)
		pending, _ := strconv.Atoi(strings.TrimSpace(string(text)))
		return pending >= n
	}, time.Minute, 5*time.Millisecond)
}

// TestColdReadsWaitAlone checks that a mount keeps working while 80 reads wait for the bucket, also
// across a restart of the sidecar, and that the reads succeed when the bucket responds.
func TestColdReadsWaitAlone(t *testing.T) {
	longtest.Skip(t)
	const readers = 80
	for _, c := range []struct {
		name, fs string
		flags    int
	}{{"buffered", "", 0}, {"direct", "", unix.O_DIRECT}, {"block", "ext4", unix.O_DIRECT}} {
		t.Run(c.name, func(t *testing.T) {
			w := startColdWait(t, c.fs)
			results := make(chan error, readers)
			for n := range readers {
				go func() { results <- w.read(c.flags, (n+8)<<20+64<<10) }()
			}
			w.awaitPending(readers)
			require.NoError(t, w.read(unix.O_DIRECT, coldWaitHot))
			require.NoError(t, w.read(0, coldWaitHot+512<<10))
			w.shellOutput("stat --cached=never big; stat -f .")
			if c.fs == "" { // ext4 would have to read its allocation bitmaps, which may be cold
				w.shellOutput("head -c 1M /dev/urandom >new; sync new")
			}

			pid := w.served("db-0", 0)
			require.NoError(t, syscall.Kill(pid, syscall.SIGTERM))
			w.served("db-0", pid)
			require.NoError(t, w.read(unix.O_DIRECT, coldWaitHot))
			require.Empty(t, results, "the cold reads are still waiting")
			require.NotContains(t, w.sidecarLog(), "cannot complete pending file system requests")
			w.resume()
			for range readers {
				require.NoError(t, <-results)
			}
			w.stop()
		})
	}
}

// TestKillColdReader checks that a process that waits for the bucket can be killed before its read
// times out.
func TestKillColdReader(t *testing.T) {
	longtest.Skip(t)
	w := startColdWait(t, "")
	socket := filepath.Join(w.dir, "run", "db-0", "sidecar.sock")
	fetches := func() float64 { return metrics(t, socket)["remora_bucket_fetches_total"] }
	before := fetches()
	reader := w.onDisk("exec dd if=big of=/dev/null iflag=direct bs=4k skip=4096 count=1").start()
	require.Eventually(t, func() bool { return fetches() > before }, time.Minute, 10*time.Millisecond)
	require.NoError(t, reader.cmd.Process.Kill())
	require.Error(t, reader.wait(time.Minute))
	require.NotContains(t, w.sidecarLog(), "request failed")
	w.resume()
	w.stop()
}
