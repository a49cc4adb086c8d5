package block

import (
	"cmp"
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

// A disk's dirty pages are written back through its sidecar, which needs memory to do so. If the
// sidecar can get memory only after those pages are written, it deadlocks. The kernel limits dirty
// pages to a fraction of the machine's memory and of a cgroup v2. A cgroup v1 can fill up with
// dirty pages, so in that case the disk gets its own limit.

// BecomeFlusher marks this process, a sidecar, with PR_SET_IO_FLUSHER, so that its memory
// allocations never wait for I/O. It returns false if the process does not have CAP_SYS_RESOURCE.
func BecomeFlusher() bool {
	_, _, errno := syscall.AllThreadsSyscall6(unix.SYS_PRCTL, unix.PR_SET_IO_FLUSHER, 1, 0, 0, 0, 0)
	return errno == 0
}

// DirtyLimit returns the total number of bytes that may be dirty on the disks that this process
// serves: one eighth of the smallest memory limit of its cgroup v1 and that cgroup's ancestors. It
// returns 0 if there is no limit. root is the process's root directory.
func DirtyLimit(root fs.FS) int64 {
	find := func(file, pattern string) string {
		text, _ := fs.ReadFile(root, file) // a missing cgroup file means no limit
		if match := regexp.MustCompile(pattern).FindSubmatch(text); match != nil {
			return string(match[1])
		}
		return ""
	}
	// In a container, the process's own cgroup appears as the root of the hierarchy.
	for _, group := range []string{find("proc/self/cgroup", `:memory:(.*)`), ""} {
		text := find(path.Join("sys/fs/cgroup/memory", group, "memory.stat"), `hierarchical_memory_limit (\d+)`)
		if limit, err := strconv.ParseInt(text, 10, 64); err == nil && limit < 1<<60 {
			return limit / 8
		}
	}
	return 0
}

// limitDirty limits the dirty pages of a disk, given as its device or its root directory. A value of 0
// removes the limit, which the next user of the loop device would otherwise inherit.
func limitDirty(disk *os.File, bytes int64) error {
	var st unix.Stat_t
	if err := unix.Fstat(int(disk.Fd()), &st); err != nil {
		return err
	}
	set := func(name string, value int64) error {
		file := fmt.Sprintf("/sys/class/bdi/%d:%d/%s", loopMajor, unix.Minor(cmp.Or(st.Rdev, st.Dev)), name)
		return os.WriteFile(file, strconv.AppendInt(nil, value, 10), 0)
	}
	if bytes > 0 {
		if err := set("max_bytes", bytes); err == nil {
			return set("strict_limit", 1)
		} else if !errors.Is(err, unix.EINVAL) { // EINVAL means that the system-wide limit is lower
			return err
		}
	}
	_, _ = set("strict_limit", 0), set("max_ratio", 100) // if these writes fail, no limit could have been set
	return nil
}

// withoutDirtyLimit explains an error of limitDirty. It returns nil for nil.
func withoutDirtyLimit(err error) error {
	if err == nil {
		return nil
	}
	return errorf(NoDirtyLimit, "cannot limit the volume's dirty pages, so writes may hang at a memory limit "+
		"that applications share with the sidecar; fix: use cgroup v2, set a memory limit for each container, "+
		"or use Linux 6.2 with a /sys that the node plugin can write: %v", err)
}
