package block

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
)

// ErrStalled means that a disk has completed no request within the stall limit.
var ErrStalled = errors.New("the disk has completed no I/O")

// UntilStalled returns a context that is canceled, with cause ErrStalled, once the disk at target
// has completed no request for limit. It bounds a wait for write-back without cutting short one
// that is merely slow. The disk must still be mounted or attached at the time of the call.
func UntilStalled(ctx context.Context, target string, limit time.Duration) (context.Context, func()) {
	device := deviceOf(target)
	return untilUnchanged(ctx, limit, func() string { return completedRequests(device) })
}

func untilUnchanged(ctx context.Context, limit time.Duration, sample func() string) (context.Context, func()) {
	const samplesPerLimit = 10
	ctx, cancel := context.WithCancelCause(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		last := sample()
		for unchanged := 0; unchanged < samplesPerLimit; unchanged++ {
			select {
			case <-ctx.Done():
				return
			case <-time.After(limit / samplesPerLimit):
			}
			if now := sample(); now != last {
				last, unchanged = now, -1
			}
		}
		cancel(fmt.Errorf("%w for %v", ErrStalled, limit))
	}()
	return ctx, func() { cancel(nil); <-done }
}

// Attached reports whether target has a loop device, above which the kernel may have dirty pages.
func Attached(target string) bool { return deviceOf(target) != "" }

// deviceOf returns the sysfs directory of the loop device of target, or "" if there is none.
func deviceOf(target string) string {
	if m, _ := mountOf(target); m != nil {
		return fmt.Sprintf("/sys/dev/block/%d:%d", m.Major, m.Minor)
	}
	if IsRaw(target) {
		return rawDevice(target)
	}
	devices, _ := filepath.Glob("/sys/block/loop*") // the pattern is valid
	for _, device := range devices {
		if backingFile(device) == filepath.Join(BackingDir(target), meta.DiskName) {
			return device
		}
	}
	return ""
}

// completedRequests returns the device's counters of completed reads, writes and discards
// (Documentation/block/stat.rst). The other fields also advance while a request hangs.
func completedRequests(device string) string {
	const reads, writes, discards = 0, 4, 11
	if device == "" {
		return ""
	}
	text, _ := os.ReadFile(filepath.Join(device, "stat")) // a missing device counts as no progress
	fields := strings.Fields(string(text))
	if len(fields) <= discards {
		return ""
	}
	return strings.Join([]string{fields[reads], fields[writes], fields[discards]}, " ")
}

// Drain waits for the running helpers before the holder exits. A helper that is blocked in the
// kernel cannot be killed, and would keep the holder's container from ever stopping. Drain returns
// ErrStalled if they are blocked for limit; the caller must then abort the FUSE connection.
//
// Drain does not wait for helpers of a file system that applications are using, that is, one that
// is served, mounted and not being unmounted: an abort would lose their unsynced data, and the
// helpers finish as soon as the sidecar responds.
func (d *Disk) Drain(served bool, limit time.Duration) error {
	d.mu.Lock()
	helpers := slices.Collect(maps.Keys(d.helpers))
	d.mu.Unlock()
	if len(helpers) == 0 {
		return nil
	}
	unmounting := slices.ContainsFunc(helpers, func(h *helper) bool { return h.op == Unmount })
	if m, _ := mountOf(d.target); (m != nil || d.raw) && served && !unmounting {
		return nil
	}
	ctx, stop := UntilStalled(context.Background(), d.target, limit)
	defer stop()
	for _, h := range helpers {
		_ = h.input.Close() // ends a freeze; closing twice is harmless
		select {
		case <-h.ended:
		case <-ctx.Done():
			return fmt.Errorf("%s %s: %w", h.op, d.target, context.Cause(ctx))
		}
	}
	return nil
}
