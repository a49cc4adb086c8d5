package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// startUntilLogged starts the supervisor again and waits until its output contains text. If script
// is not empty, the script runs first, and both run in a private mount namespace. The returned
// function stops the supervisor.
func (i *instance) startUntilLogged(script, text string) (stop func()) {
	i.t.Helper()
	command := append([]string{programs.Remora}, i.args...)
	if script != "" {
		// The new namespace inherits the mounts of other tests and would keep them busy, so unmount
		// them first.
		const drop = `findmnt -rno TARGET | grep /pods/ | tac | xargs -r umount -cl || true; `
		command = append([]string{"unshare", "-m", "sh", "-ec", drop + script + `; exec "$@"`, "sh"}, command...)
	}
	c := i.program("", nil, command[0], command[1:]...).start()
	stop = func() {
		_ = c.cmd.Process.Signal(syscall.SIGINT) // the process may have exited already
		_ = c.wait(time.Minute)
	}
	i.t.Cleanup(stop)
	require.Eventually(i.t, func() bool { return strings.Contains(c.out.String(), text) },
		time.Minute, 10*time.Millisecond, "no %q in %s", text, &c.out)
	for _, line := range lines(c.out.String()) {
		if strings.Contains(line, text) {
			i.t.Log(line)
		}
	}
	return stop
}

// TestBlockModeCannotChange checks that a volume with data is never converted to another mode or
// file system, even if its Volume object does not record the mode.
func TestBlockModeCannotChange(t *testing.T) {
	longtest.Skip(t)
	files := statefulSet(1, "300Mi")
	i := startBlock(t, "", files)
	i.shellOutput("echo mine >disk")
	i.stop()
	i.setManifest(withFS(files, "ext4"))
	i.startUntilLogged("", "data-db-0 is a filesystem volume and cannot be converted")()
	i.setManifest(files)
	i.startAgain()
	require.Equal(t, "mine", i.shellOutput("cat disk"))
	i.stop()

	i = startBlock(t, "ext4", files)
	i.shellOutput("echo mine >file")
	i.stop()
	path := filepath.Join(i.dir, "volumes/default/data-db-0.json")
	object, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Contains(t, string(object), `"ext4"`)
	for _, wantText := range []string{`"ext4"`, `""`} {
		require.NoError(t, os.WriteFile(path, []byte(strings.Replace(string(object), `"ext4"`, wantText, 1)), 0o600))
		for _, fs := range []string{"", "xfs"} {
			i.setManifest(withFS(files, fs))
			i.startUntilLogged("", "data-db-0 is a block volume with ext4 and cannot be converted")()
		}
	}
	i.setManifest(withFS(files, "ext4"))
	i.startAgain()
	require.Equal(t, "mine", i.shellOutput("cat file"))
}

// TestBlockMissingPrerequisites checks that a missing loop device or mkfs tool is reported with its
// fix, and that the volume can still be created in file mode afterwards.
func TestBlockMissingPrerequisites(t *testing.T) {
	longtest.Skip(t)
	files := statefulSet(1, "300Mi")
	i := startBlock(t, "", files)
	i.stop()
	i.setManifest(withFS(files, "xfs"))
	i.startUntilLogged("mount --bind /dev/null /dev/loop-control", "cannot get a loop device on this node")()
	i.startUntilLogged("mount --bind /dev/null /sbin/mkfs.xfs",
		"mkfs.xfs is not installed; fix: apt-get install xfsprogs")()
	// A volume that cannot be formatted must not block the pod's next volume.
	i.setManifest(strings.NewReplacer(
		"volumes: data", "volumes: data,b\n        b.remora.dev/size: 16Mi\n        b.remora.dev/mode: block",
		"/data}", "/data}, {name: b, mountPath: /b}").Replace(withFS(files, "xfs")))
	i.startUntilLogged("mount --bind /dev/null /sbin/mkfs.xfs", "block volume mounted volume=b-db-0")()
	i.setManifest(files)
	i.startAgain()
	require.Empty(t, i.shellOutput("ls -A"))
}

// TestBlockCorruptSuperblock checks that a file system with a corrupt superblock is not
// reformatted, that `remora check` reports it, and that e2fsck or xfs_repair recovers the files.
func TestBlockCorruptSuperblock(t *testing.T) {
	longtest.Skip(t)
	eachFS(t, func(t *testing.T, fs string) {
		i := startBlock(t, fs, statefulSet(1, "300Mi"))
		i.shellOutput(`echo mine >file; cd /; umount "$0"
			flock $DISK dd if=/dev/zero of=$DISK bs=2k count=1 conv=notrunc,fsync`)
		i.stop()
		out, err := i.supervised.Command(time.Minute, "check", i.dir)
		require.Error(t, err)
		require.Contains(t, string(out), fmt.Sprintf("file system: %s: corrupt", fs))

		stop := i.startUntilLogged("", "is corrupt and was neither mounted nor reformatted")
		require.Equal(t, "Damaged", i.pod("db-0").Volumes[0].State)
		require.Contains(t, i.shellOutput("! touch file"), "Read-only file system")
		i.shellOutput(map[string]string{"ext4": "e2fsck -fy $DISK || [ $? = 1 ]", "xfs": "xfs_repair -f $DISK"}[fs])
		i.dev("restart-pod", "db-0").run(time.Minute)
		require.Equal(t, "mine", i.shellOutput("cat file"))
		stop()
		i.checkClean()
	})
}
