package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// cost is the cumulative resource usage of a volume's sidecars since they started.
type cost struct {
	pids []int
	cpu  time.Duration
	// written is the number of bytes that the sidecars caused to be written to disk. It is an upper
	// bound, because the kernel counts a dirty page cache folio in full.
	written int64
	read    int64 // bytes that the sidecars caused to be read from disk
}

// readCost returns the current cost of a side. The cost is zero if the side has no sidecars or if a
// sidecar is restarting.
func (b *bench) readCost(ctx context.Context, s side) cost {
	if s.sidecars == nil {
		return cost{}
	}
	pids, err := s.sidecars(ctx)
	if err != nil {
		b.logf("cannot list sidecar processes: %v", err)
		return cost{}
	}
	sum := cost{pids: pids}
	for _, pid := range pids {
		cpu, err := cpuTime(pid)
		written, ioErr := procNumber(pid, "io", "write_bytes:")
		read, readErr := procNumber(pid, "io", "read_bytes:")
		if err = errors.Join(err, ioErr, readErr); err != nil {
			b.logf("cannot read CPU time or I/O counters of process %d: %v", pid, err)
			return cost{}
		}
		sum.cpu += cpu
		sum.written += written
		sum.read += read
	}
	return sum
}

// settledCost returns the cost of a side once its sidecars have finished their background writes.
// It polls until the written bytes stop growing, for at most ten seconds.
func (b *bench) settledCost(ctx context.Context, s side) cost {
	last := b.readCost(ctx, s)
	for range 50 {
		if len(last.pids) == 0 {
			return last
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return cost{}
		}
		now := b.readCost(ctx, s)
		if now.written == last.written {
			return now
		}
		last = now
	}
	return last
}

// addTo adds the cost since before to a sample, as CPU time per operation and as read and
// write amplification. It adds nothing if there is no sidecar or if a sidecar restarted in between.
func (c cost) addTo(got sample, before cost, operations, size int64) {
	if len(c.pids) == 0 || !slices.Equal(c.pids, before.pids) || operations == 0 || size == 0 {
		return
	}
	got["cpu_us"] = float64((c.cpu - before.cpu).Microseconds()) / float64(operations)
	got["amplification"] = float64(c.written-before.written) / float64(size)
	got["read_amplification"] = float64(c.read-before.read) / float64(size)
}

// memory returns the total resident bytes of a side's sidecars, and the anonymous part of those
// bytes, which excludes the pages of the binary.
func memory(ctx context.Context, s side) (rss, anonymous int64, err error) {
	pids, err := s.sidecars(ctx)
	if err != nil {
		return 0, 0, err
	}
	if len(pids) == 0 {
		return 0, 0, fmt.Errorf("no sidecar is running")
	}
	for _, pid := range pids {
		all, err := procNumber(pid, "status", "VmRSS:")
		if err != nil {
			return 0, 0, err
		}
		anon, err := procNumber(pid, "status", "RssAnon:")
		if err != nil {
			return 0, 0, err
		}
		rss += all << 10
		anonymous += anon << 10
	}
	return rss, anonymous, nil
}

// procNumber returns the number that follows key in the file /proc/<pid>/<file>.
func procNumber(pid int, file, key string) (int64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, key); ok {
			return strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
		}
	}
	return 0, fmt.Errorf("/proc/%d</%s: key %q not found", pid, file, key)
}

// cpuTime returns the user and system CPU time of all threads of a process. /proc/<pid>/stat counts
// in ticks of 10 ms.
func cpuTime(pid int) (time.Duration, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	// Skip the command name. In general it may contain ") ", but the name of remora does not.
	_, rest, _ := strings.Cut(string(text), ") ")
	fields := strings.Fields(rest)
	if len(fields) < 13 {
		return 0, fmt.Errorf("/proc/%d/stat: got %d fields, want at least 13", pid, len(fields))
	}
	user, err := strconv.ParseInt(fields[11], 10, 64)
	if err != nil {
		return 0, err
	}
	system, err := strconv.ParseInt(fields[12], 10, 64)
	if err != nil {
		return 0, err
	}
	return time.Duration(user+system) * 10 * time.Millisecond, nil
}
