package host

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// without is an environment variable that lists the system calls to disable, to simulate an older
// kernel.
const without = "HOST_TEST_WITHOUT"

func TestMain(m *testing.M) {
	if calls := os.Getenv(without); calls != "" {
		if err := disableSyscalls(strings.Fields(calls)); err != nil {
			panic(err)
		}
	}
	os.Exit(m.Run())
}

// disableSyscalls makes system calls fail with ENOSYS in all threads of this process.
func disableSyscalls(calls []string) error {
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // load the system call number
	for _, c := range calls {
		n, err := strconv.Atoi(c)
		if err != nil {
			return err
		}
		filter = append(filter, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: uint32(n), Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW})
	prog := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC, uintptr(unsafe.Pointer(&prog)))
	if errno != 0 {
		return errno
	}
	return nil
}

// runWithout runs tests of this package in a child process in which the given system calls are
// disabled.
func runWithout(t *testing.T, run string, calls ...int) string {
	t.Helper()
	var list []string
	for _, c := range calls {
		list = append(list, strconv.Itoa(c))
	}
	cmd := exec.Command("/proc/self/exe", "-test.run", run, "-test.v")
	cmd.Env = append(os.Environ(), without+"="+strings.Join(list, " "))
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

// TestBefore512 checks that mounts get the same flags on kernels without mount_setattr(2).
func TestBefore512(t *testing.T) {
	needRoot(t)
	out := runWithout(t, "^(TestShow|TestFlags)$", unix.SYS_MOUNT_SETATTR)
	require.Equal(t, 2, strings.Count(out, "--- PASS"), out)
}

// TestRefusesOldKernel checks that a missing system call produces an error that names the required
// kernel version.
func TestRefusesOldKernel(t *testing.T) {
	needRoot(t)
	if os.Getenv(without) != "" {
		d, _ := root(t)
		_, err := d.Open(".")
		require.ErrorIs(t, err, unix.ENOSYS)
		require.ErrorContains(t, err, "volumes need Linux 5.10 or newer")
		return
	}
	runWithout(t, "^TestRefusesOldKernel$", unix.SYS_OPENAT2)
}

// TestFlags checks that a mount has its own flags and those of its bind source before it is
// attached. Propagated mounts keep the flags from the time of attachment, so they must have them
// too.
func TestFlags(t *testing.T) {
	needRoot(t)
	d, path := root(t)
	for _, name := range []string{"disk", "here", "there"} {
		require.NoError(t, os.Mkdir(filepath.Join(path, name), 0o755))
	}
	here, there := filepath.Join(path, "here"), filepath.Join(path, "there")
	t.Cleanup(func() { require.NoError(t, Detach(path)) })
	require.NoError(t, unix.Mount("disk", filepath.Join(path, "disk"), "tmpfs", unix.MS_NOEXEC|unix.MS_NOATIME, ""))
	require.NoError(t, unix.Mount("here", here, "tmpfs", 0, ""))
	require.NoError(t, unix.Mount("", here, "", unix.MS_SHARED, ""))
	require.NoError(t, unix.Mount(here, there, "", unix.MS_BIND, ""))
	open := func(name string) *Dir {
		x, err := d.Open(name)
		require.NoError(t, err)
		t.Cleanup(func() { x.Close() })
		return x
	}
	for _, name := range []string{"bind", "mounts"} {
		require.NoError(t, os.Mkdir(filepath.Join(here, name), 0o755))
	}
	before := namespace(t)
	require.NoError(t, Bind(open("disk"), open("here/bind"), NoSUID|NoDev))
	require.NoError(t, MountsDir(open("here/mounts"), []string{"a", "b"}))
	require.Equal(t, before, namespace(t), "the process keeps its mount namespace")
	for _, place := range []string{here, there} {
		for name, want := range map[string]int64{
			"bind":   unix.ST_NOSUID | unix.ST_NODEV | unix.ST_NOEXEC | unix.ST_NOATIME,
			"mounts": unix.ST_NOSUID | unix.ST_NODEV | unix.ST_NOEXEC | unix.ST_RDONLY | unix.ST_RELATIME,
		} {
			var fs unix.Statfs_t
			require.NoError(t, unix.Statfs(filepath.Join(place, name), &fs))
			require.Equal(t, want, fs.Flags&^0x20, "%s/%s", place, name) // 0x20 is ST_VALID
		}
		require.DirExists(t, filepath.Join(place, "mounts/a"))
	}
	found, err := MountsBelow(path)
	require.NoError(t, err)
	require.Len(t, found, 7, "no temporary mount is left behind")
}

func namespace(t *testing.T) string {
	t.Helper()
	ns, err := os.Readlink("/proc/self/ns/mnt")
	require.NoError(t, err)
	return ns
}
