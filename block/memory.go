package block

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// Dirty pages of a disk are written back through its sidecar, which needs memory for that. If it can get memory
// only when those pages are written, both wait for ever. The kernel keeps dirty pages to a part of the machine,
// and of a cgroup v2. A cgroup v1 can be all dirty pages, so there the disk gets a limit of its own.

// BecomeFlusher tells the kernel that this process, a sidecar, must not wait for I/O when it needs memory. It
// returns false without CAP_SYS_RESOURCE.
func BecomeFlusher() bool {
	_, _, errno := syscall.AllThreadsSyscall6(unix.SYS_PRCTL, unix.PR_SET_IO_FLUSHER, 1, 0, 0, 0, 0)
	return errno == 0
}

// DirtyLimit is how many bytes may be dirty on all disks that this process serves: an eighth of the smallest
// limit of its cgroup v1 and those above. 0: there is none. root is the process's root directory.
func DirtyLimit(root fs.FS) int64 {
	find := func(file, pattern string) string {
		text, _ := fs.ReadFile(root, file) // no such cgroup, no limit
		if match := regexp.MustCompile(pattern).FindSubmatch(text); match != nil {
			return string(match[1])
		}
		return ""
	}
	// A container sees its own cgroup at the top.
	for _, group := range []string{find("proc/self/cgroup", `:memory:(.*)`), ""} {
		text := find(path.Join("sys/fs/cgroup/memory", group, "memory.stat"), `hierarchical_memory_limit (\d+)`)
		if limit, err := strconv.ParseInt(text, 10, 64); err == nil && limit < 1<<60 {
			return limit / 8
		}
	}
	return 0
}

// limitDirty bounds the dirty pages of the mounted disk. 0 lifts the bound, which the next user of the loop
// device would inherit.
func limitDirty(root *os.File, bytes int64) error {
	var st unix.Stat_t
	if err := unix.Fstat(int(root.Fd()), &st); err != nil {
		return err
	}
	set := func(name string, value int64) error {
		file := fmt.Sprintf("/sys/class/bdi/%d:%d/%s", loopMajor, unix.Minor(st.Dev), name)
		return os.WriteFile(file, strconv.AppendInt(nil, value, 10), 0)
	}
	if bytes > 0 {
		if err := set("max_bytes", bytes); err == nil {
			return set("strict_limit", 1)
		} else if !errors.Is(err, unix.EINVAL) { // the machine's own limit is lower
			return err
		}
	}
	_, _ = set("strict_limit", 0), set("max_ratio", 100) // where they fail, no bound was set either
	return nil
}
