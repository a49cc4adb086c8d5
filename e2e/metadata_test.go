package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/longtest"
)

// checkMetadata checks the birth time, the mount's atime flag and file handles.
func checkMetadata(i *instance) {
	began := time.Now().Unix()
	fields := strings.Fields(i.inVolume("touch -d 2001-01-01 born; stat -c %W born; findmnt -no VFS-OPTIONS -T . | tail -n 1"))
	born, err := strconv.ParseInt(fields[0], 10, 64)
	require.NoError(i.t, err)
	require.InDelta(i.t, began, born, 60)
	require.Contains(i.t, fields[1], "noatime")
	i.inVolume("mkdir -p handled/dir")
	i.worker("", "file-handle", i.mount("db-0"), "born", "handled/dir").run(time.Minute)
}

// openByHandles is a worker with the arguments MOUNT PATH.... It opens each path by its file handle, after the kernel
// has dropped the mount's unused inodes.
func openByHandles(args []string) error {
	root := must(unix.Open(args[0], unix.O_RDONLY, 0))
	for _, path := range args[1:] {
		var want, got unix.Stat_t
		handle, _, err := unix.NameToHandleAt(root, path, 0)
		if err = errors.Join(err, unix.Fstatat(root, path, &want, 0)); err != nil {
			return err
		} else if err := unix.FsconfigReconfigure(must(unix.Fspick(unix.AT_FDCWD, args[0], 0))); err != nil {
			return err
		}
		fd, err := unix.OpenByHandleAt(root, handle, unix.O_RDONLY)
		if err != nil {
			return fmt.Errorf("open %s by its handle: %w", path, err)
		} else if err := errors.Join(unix.Fstat(fd, &got), unix.Close(fd), check(got.Ino == want.Ino, "%s is another file", path)); err != nil {
			return err
		}
	}
	return nil
}

// TestFilesInSnapshots checks what archivers and databases need from .snapshots, and that a tree can bring its own.
func TestFilesInSnapshots(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	bucket, _, _ := switchableBucket(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), withClass("{replicas: 1}"), bucket)
	checkMetadata(i)
	database := i.program("", nil, "sqlite3", filepath.Join(i.mount("db-0"), "db")).dialog()
	defer database.kill()
	database.send("pragma journal_mode=wal; create table t(v); insert into t values (1), (2); select count(*) from t;")
	database.expect("wal")
	database.expect("2")
	i.inVolume("chgrp 7 db-shm; chmod 777 .")
	i.takeSnapshot("first")
	require.Equal(t, "2\n7\n", i.inVolume("cd .snapshots/first; sqlite3 db 'select count(*) from t'; stat -c %g db-shm"))
	require.Equal(t, i.inVolume("stat -c %w born"), i.inVolume("stat -c %w .snapshots/first/born"))
	i.worker("", "file-handle", i.mount("db-0"), ".snapshots/first/born").run(time.Minute)

	numbers := map[float64]bool{}
	for text := range strings.FieldsSeq(i.inVolume("stat -c %i . born db .snapshots .snapshots/first .snapshots/first/born .snapshots/first/db")) {
		n, err := strconv.ParseFloat(text, 64)
		require.NoError(t, err)
		require.Less(t, n, float64(1<<53))
		numbers[n] = true
	}
	require.Len(t, numbers, 7)

	i.program("nobody", os.Environ(), "sh", "-ec", `cd "$0"; ls >/dev/null; mkdir -p tree/.snapshots/7; echo mine >tree/.snapshots/7/info
		cp -r tree/. .`, i.mount("db-0")).run(time.Minute)
	require.Equal(t, "mine\n.snapshots\nfirst\n", i.inVolume("cat .snapshots/7/info; ls -A | grep snap; mv .snapshots own; ls .snapshots"))
}
