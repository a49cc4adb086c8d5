// Package cpulimit measures how often the kernel throttles this container for reaching its CPU limit.
package cpulimit

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	window = time.Minute
	// minPeriods keeps the burst of a start from counting as sustained throttling. The kernel counts only the
	// periods, usually of 100 ms, in which the container runs.
	minPeriods = 300
)

// Meter samples the cpu.stat of this process's cgroup. It is not safe for concurrent use.
type Meter struct {
	root    fs.FS
	file    string   // empty if there is none
	samples []sample // of the last window, oldest first
}

type sample struct {
	at                 time.Time
	periods, throttled int
}

// New returns a Meter for cgroup v1 or v2. root is the root directory.
func New(root fs.FS) *Meter {
	mount, own := "sys/fs/cgroup", ""
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // without it, only the mount itself is tried
	for line := range strings.Lines(string(groups)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) == 3 && slices.Contains(strings.Split(fields[1], ","), "cpu") {
			mount, own = "sys/fs/cgroup/cpu", fields[2]
			break
		} else if len(fields) == 3 && fields[1] == "" {
			own = fields[2]
		}
	}
	// Unless the container is privileged, its own cgroup is the root of the mount.
	for _, file := range []string{path.Join(mount, own, "cpu.stat"), path.Join(mount, "cpu.stat")} {
		if _, err := fs.Stat(root, file); err == nil {
			return &Meter{root: root, file: file}
		}
	}
	return &Meter{root: root}
}

// Sample returns the percentage of the last minute's periods in which the container was throttled. It
// returns 0 if that is unknown.
func (m *Meter) Sample(now time.Time) int {
	stat, err := fs.ReadFile(m.root, m.file)
	if err != nil {
		return 0
	}
	s := sample{at: now}
	for line := range strings.Lines(string(stat)) {
		switch key, value, _ := strings.Cut(strings.TrimSpace(line), " "); key {
		case "nr_periods":
			s.periods, _ = strconv.Atoi(value)
		case "nr_throttled":
			s.throttled, _ = strconv.Atoi(value)
		}
	}
	m.samples = append(slices.DeleteFunc(m.samples, func(old sample) bool { return now.Sub(old.at) > window }), s)
	return 100 * (s.throttled - m.samples[0].throttled) / max(s.periods-m.samples[0].periods, minPeriods)
}
