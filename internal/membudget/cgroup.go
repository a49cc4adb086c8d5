package membudget

import (
	"bytes"
	"io/fs"
	"math"
	"path"
	"strconv"
	"strings"
)

// noLimit is less than the number that cgroup v1 shows without a limit, and more than any real limit.
const noLimit = 1 << 50

// Cgroup is the memory cgroup of this process, v1 or v2.
type Cgroup struct {
	// Limit is the lowest memory limit of the cgroup and its ancestors below the kubelet's, or math.MaxInt64.
	Limit int64

	root fs.FS
	dir  string // of the cgroup that has the limit
}

// ReadCgroup finds the memory limit of this process. root is the root directory.
func ReadCgroup(root fs.FS) Cgroup {
	c := Cgroup{Limit: math.MaxInt64, root: root}
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // without it, no limit is known
	for line := range strings.Lines(string(groups)) {
		part := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(part) != 3 {
			continue
		}
		mount, file := "sys/fs/cgroup", "memory.max"
		if part[1] == "memory" {
			mount, file = "sys/fs/cgroup/memory", "memory.limit_in_bytes"
		} else if part[1] != "" {
			continue
		}
		for group := path.Clean("/" + part[2]); !hasAllPods(group); group = path.Dir(group) {
			// Parsing fails if the limit is "max" or the file is missing.
			text, _ := fs.ReadFile(root, path.Join(mount, group, file))
			if n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil && n < min(c.Limit, noLimit) {
				c.Limit, c.dir = n, path.Join(mount, group)
			}
			if group == "/" {
				break
			}
		}
	}
	return c
}

// hasAllPods reports whether a cgroup is the kubelet's, whose limit is the memory of the node. A
// privileged container can see it.
func hasAllPods(group string) bool {
	return strings.HasSuffix(strings.TrimSuffix(group, ".slice"), "kubepods")
}

// Limited reports whether the cgroup has a memory limit.
func (c Cgroup) Limited() bool { return c.dir != "" }

// Portion returns how much of the limit this process may use if it shares the cgroup: the anonymous
// memory that it has, and an equal part of what is free. The portions of all processes add up to the
// limit, and that of a busy process grows with each call.
func (c Cgroup) Portion() int64 {
	procs, _ := fs.ReadFile(c.root, path.Join(c.dir, "cgroup.procs")) // a missing file counts as one process
	stat := path.Join(c.dir, "memory.stat")
	all := max(c.number(stat, "anon"), c.number(stat, "total_rss"))
	own := min(c.number("proc/self/status", "RssAnon:")<<10, all)
	return own + (c.Limit-all)/int64(max(bytes.Count(procs, []byte("\n")), 1))
}

// number returns the number that follows a key in a file, or 0.
func (c Cgroup) number(file, key string) int64 {
	text, _ := fs.ReadFile(c.root, file)
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[0] == key {
			n, _ := strconv.ParseInt(fields[1], 10, 64)
			return n
		}
	}
	return 0
}
