package e2e

import (
	"path/filepath"
	"testing"
	"time"
)

// TestMappedHoles: what programs have stored to shared maps of sparse files is data for who looks for holes, as cp and tar -S do, before it is
// written back; also while more files are looked at than there are workers, and while sidecars die and are exchanged over it, on a kernel that
// sends requests again and on an older one.
func TestMappedHoles(t *testing.T) {
	t.Parallel()
	needRoot(t)
	for _, noResend := range []string{"false", "true"} {
		t.Run("no-resend="+noResend, func(t *testing.T) {
			t.Parallel()
			i := start(t, filepath.Join(tempDir(t), "dev"), statefulSet(1, "4Gi"), "--sidecar-arg=--no-resend="+noResend)
			c := i.worker("", "map-holes", i.mount("db-0")).dialog()
			c.expect("mapped")
			c.send("go on")
			for range 3 {
				time.Sleep(200 * time.Millisecond) // of work between two deaths
				i.killSidecar("db-0")
				time.Sleep(100 * time.Millisecond)
				i.upgrade("db-0").run(time.Minute)
			}
			c.ok(2 * time.Minute)
		})
	}
}

// TestMappedTail: what a program stores to its map behind the end of a file is not in the file when it becomes longer, however it does.
func TestMappedTail(t *testing.T) {
	t.Parallel()
	i := startOne(t)
	i.worker("", "map-tail", i.mount("db-0")).run(time.Minute)
}

// TestMappedFull: a full volume takes what programs store to memory maps.
func TestMappedFull(t *testing.T) {
	t.Parallel()
	needRoot(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), statefulSet(1, "32Mi"))
	i.worker("", "map-full", i.mount("db-0")).run(time.Minute)
}

// TestMappedTimes: who looks at a file that a program has mapped sees soon that something was stored, and not only when Linux writes it back.
func TestMappedTimes(t *testing.T) {
	t.Parallel()
	i := startOne(t)
	i.worker("", "map-times", i.mount("db-0")).run(time.Minute)
}
