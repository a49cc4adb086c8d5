package block

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/fsgroup"
)

func TestFSGroupReachesEveryInodeAndStaysInTheVolume(t *testing.T) {
	d, _ := mounted(t)
	at := func(name string) string { return filepath.Join(d.target, name) }
	outside := filepath.Join(t.TempDir(), "outside")
	require.NoError(t, os.WriteFile(outside, nil, 0o600))
	require.NoError(t, os.MkdirAll(at("dir/other"), 0o700))
	require.NoError(t, os.WriteFile(at("dir/file"), nil, 0o400))
	require.NoError(t, os.WriteFile(at("dir/setuid"), nil, 0o700))
	require.NoError(t, unix.Chmod(at("dir/setuid"), 0o4755))
	require.NoError(t, unix.Mkfifo(at("dir/fifo"), 0o600))
	require.NoError(t, os.Symlink(outside, at("dir/symlink")))
	require.NoError(t, os.Symlink(filepath.Dir(outside), at("dir/dirlink")))
	require.NoError(t, unix.Mount("other", at("dir/other"), "tmpfs", 0, "size=4k,mode=700"))
	defer func() { require.NoError(t, unix.Unmount(at("dir/other"), 0)) }()

	lstat := func(path string) (st unix.Stat_t) {
		require.NoError(t, unix.Lstat(path, &st))
		return st
	}
	describe := func(path string) string {
		st := lstat(path)
		return fmt.Sprintf("%d:%d %o", st.Uid, st.Gid, st.Mode&0o7777)
	}
	mount := func(gid uint32, policy fsgroup.Policy) {
		require.NoError(t, d.Do(t.Context(), Request{Op: Mount, FSType: "ext4", Size: 16 << 20, FSGroup: gid, FSGroupPolicy: policy}))
	}
	mount(2000, fsgroup.OnRootMismatch)
	for path, want := range map[string]string{at(""): "0:2000 2777", at("dir"): "0:2000 2770", at("dir/file"): "0:2000 660",
		at("dir/setuid"): "0:2000 4775", at("dir/fifo"): "0:2000 660", at("dir/symlink"): "0:2000 777",
		at("dir/other"): "0:0 700", outside: "0:0 600"} {
		require.Equal(t, want, describe(path), path)
	}

	require.NoError(t, unix.Chmod(at("dir"), 0o700))
	mount(0, "")
	mount(2000, fsgroup.OnRootMismatch)
	require.Equal(t, "0:2000 700", describe(at("dir")))
	changed := lstat(at("dir/file")).Ctim
	mount(2000, fsgroup.Always)
	require.Equal(t, "0:2000 2770", describe(at("dir")))
	require.Equal(t, changed, lstat(at("dir/file")).Ctim, "an inode that matches is not written")
}
