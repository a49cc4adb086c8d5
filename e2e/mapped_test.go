package e2e

import (
	"path/filepath"
	"testing"
	"time"
)

// TestMappedHolesOnASharedVolume is like TestMappedHoles, within one pod of a shared volume.
func TestMappedHolesOnASharedVolume(t *testing.T) {
	t.Parallel()
	i := startShared(t)
	c := i.worker("", "map-holes", i.mount("db-0")).dialog()
	c.expect("mapped")
	c.send("go on")
	for range 3 {
		time.Sleep(200 * time.Millisecond) // let the worker run between kills
		i.killSidecar("db-0")
	}
	c.ok(2 * time.Minute)
}

// TestMappedHoles checks that SEEK_DATA and SEEK_HOLE, which cp and tar -S use, report dirty pages
// of a shared memory map as data before writeback. The test uses more files than the sidecar has
// workers, and kills and upgrades the sidecar meanwhile. It runs with and without the kernel's
// support for resending FUSE requests.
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
				time.Sleep(200 * time.Millisecond) // let the worker run between kills
				i.killSidecar("db-0")
				time.Sleep(100 * time.Millisecond)
				i.upgrade("db-0").run(time.Minute)
			}
			c.ok(2 * time.Minute)
		})
	}
}

// TestMappedTail checks that stores on both sides of the old end of a file are kept when it is
// extended, by whatever system call.
func TestMappedTail(t *testing.T) {
	t.Parallel()
	i := startOne(t)
	i.worker("", "map-tail", i.mount("db-0")).run(time.Minute)
}

// TestMappedFull checks that a full volume still accepts writes through memory maps.
func TestMappedFull(t *testing.T) {
	t.Parallel()
	needRoot(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), statefulSet(1, "32Mi"))
	i.worker("", "map-full", i.mount("db-0")).run(time.Minute)
}

// TestMappedTimes checks that stat shows a new mtime soon after a write through a memory map,
// without waiting for the kernel's writeback.
func TestMappedTimes(t *testing.T) {
	t.Parallel()
	i := startOne(t)
	i.worker("", "map-times", i.mount("db-0")).run(time.Minute)
}
