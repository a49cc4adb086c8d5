package doctor

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// fakeMachine returns a machine whose /proc, /sys and /dev contain only the given files.
func fakeMachine(t *testing.T, files map[string]string) machine {
	t.Helper()
	m := machine{root: t.TempDir(), dir: t.TempDir()}
	for name, content := range files {
		path := filepath.Join(m.root, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	}
	return m
}

func TestMachine(t *testing.T) {
	const mount = "40 30 0:57 / /srv/db-0/data rw,nodev - fuse.remora data rw\n41 30 0:58 / /mnt rw - fuse.sshfs host rw\n"
	for _, c := range []struct {
		name  string
		files map[string]string
		check func(machine) Finding
		level Level
		text  string // expected in Fix, or in Text if the level is Fine
	}{
		{"a container without CAP_SYS_ADMIN", map[string]string{"proc/self/status": "Name:\tx\nCapEff:\t00000000a80425fb\n"}, machine.permissions, Stops, "--cap-add SYS_ADMIN"},
		{"root", map[string]string{"proc/self/status": "CapEff:\t000001ffffffffff\n"}, machine.permissions, Fine, "root"},
		{"no module", nil, machine.fuse, Stops, "modprobe fuse"},
		{"the device", map[string]string{"dev/fuse": ""}, machine.fuse, Fine, "/dev/fuse"},
		{"a limit for requests", map[string]string{"proc/sys/fs/fuse/max_request_timeout": "60\n"}, machine.timeout, Warns, "max_request_timeout=0"},
		{"no limit for requests", map[string]string{"proc/sys/fs/fuse/max_request_timeout": "0\n"}, machine.timeout, Fine, "wait"},
		{"little memory", map[string]string{"proc/self/cgroup": "0::/a/b\n", "sys/fs/cgroup/a/memory.max": "134217728\n", "sys/fs/cgroup/a/b/memory.max": "max\n"}, machine.memory, Warns, "MemoryMax"},
		{"little memory, cgroup v1", map[string]string{"proc/self/cgroup": "5:memory:/a\n1:name=systemd:/\n", "sys/fs/cgroup/memory/a/memory.limit_in_bytes": "134217728\n"}, machine.memory, Warns, "MemoryMax"},
		{"enough memory", map[string]string{"proc/self/cgroup": "0::/a\n", "sys/fs/cgroup/a/memory.max": "8589934592\n"}, machine.memory, Fine, "512 MiB"},
		{"a mount without a sidecar", map[string]string{"proc/self/mountinfo": mount, "sys/fs/fuse/connections/57/waiting": "3\n", "sys/fs/fuse/connections/58/waiting": "9\n"}, machine.hung, Warns,
			"echo 1 > /sys/fs/fuse/connections/57/abort; umount -l /srv/db-0/data"},
		{"a mount of type fuseblk", map[string]string{"sys/fs/fuse/connections/7340035/waiting": "3\n",
			"proc/self/mountinfo": "40 30 7:3 / /srv/db-0/data rw - fuseblk.remora /dev/loop3 rw\n"},
			machine.hung, Warns, "echo 1 > /sys/fs/fuse/connections/7340035/abort; umount -l /srv/db-0/data"},
		{"a pod's mount", map[string]string{"sys/fs/fuse/connections/57/waiting": "3\n",
			"proc/self/mountinfo": strings.ReplaceAll(mount, "/srv/db-0", "/var/lib/remora/.mounts/pods/uid")},
			machine.hung, Warns, "belongs to a Kubernetes pod"},
		{"a mount that is served", map[string]string{"proc/self/mountinfo": mount, "sys/fs/fuse/connections/57/waiting": "0\n", "sys/fs/fuse/connections/58/waiting": "9\n"}, machine.hung, Fine, "no request"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := c.check(fakeMachine(t, c.files))
			require.Equal(t, c.level, f.Level, f)
			if c.level == Fine {
				require.Contains(t, f.Text, c.text)
				require.Empty(t, f.Fix)
			} else {
				require.Contains(t, f.Fix, c.text)
			}
		})
	}
	user := fakeMachine(t, nil)
	user.uid = 1000
	require.Equal(t, Stops, user.permissions().Level)
	require.Equal(t, Warns, machine{root: "/", dir: "/proc/../dev/shm/remora/not/there"}.disk().Level, "a directory on tmpfs")
	file := filepath.Join(fakeMachine(t, map[string]string{"file": ""}).root, "file")
	for _, dir := range []string{file, file + "/below"} {
		require.Equal(t, Stops, machine{root: "/", dir: dir}.disk().Level, dir)
	}
}

func TestReport(t *testing.T) {
	var b bytes.Buffer
	all := []Finding{
		{Level: Fine, About: "kernel", Text: "Linux 6.1"},
		{Level: Warns, About: "disk", Text: "is in memory", Fix: "use another disk"},
	}
	require.NoError(t, Report(&b, "text", all))
	require.Equal(t, "ok     kernel: Linux 6.1\nwarns  disk: is in memory\n       fix: use another disk\n", b.String())
	b.Reset()
	require.ErrorIs(t, Report(&b, "json", append(all, Finding{Level: Stops, About: "fuse"})), ErrStops)
	require.JSONEq(t, `[{"level":"ok","about":"kernel","text":"Linux 6.1"},{"level":"warns","about":"disk","text":"is in memory","fix":"use another disk"},{"level":"stops","about":"fuse","text":""}]`, b.String())
	require.ErrorContains(t, CheckFormat("yaml"), "allowed: text, json")
}

// Any user can choose the path of a FUSE mount.
func TestPathOfAHungMountIsQuoted(t *testing.T) {
	require.Contains(t, hungMountFix("/tmp/a; reboot", "57"), "umount -l '/tmp/a; reboot'")
}
