package block

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Disk manages the loop device and file system of a block volume in the holder, for the lifetime of
// one FUSE connection. It is safe for concurrent use.
type Disk struct {
	target string
	raw    bool // see raw.go
	log    *slog.Logger

	turn   chan struct{} // semaphore that serializes operations
	frozen *helper       // the helper that keeps the file system frozen; guarded by turn

	released chan struct{}
	release  func()

	mu      sync.Mutex
	helpers map[*helper]bool // running helpers; nil after Close
}

// Open mounts a read-only placeholder at target, which protects the directory until the disk is
// mounted there. Nothing may be mounted at target yet. The FUSE mount must be at
// BackingDir(target).
func Open(target, volume string, log *slog.Logger) (*Disk, error) {
	if err := mountPlaceholder(target); err != nil {
		return nil, err
	}
	return newDisk(target, volume, log), nil
}

func mountPlaceholder(target string) error {
	const flags = unix.MS_RDONLY | unix.MS_NODEV | unix.MS_NOSUID | unix.MS_NOEXEC
	if err := unix.Mount(placeholder, target, "tmpfs", flags, "size=4k,mode=0"); err != nil {
		return fmt.Errorf("mount a read-only placeholder at %s: %w", target, err)
	}
	return nil
}

// Adopt takes over the mounts that a previous holder left at target. It thaws the file system,
// because that holder and its helpers may have been killed during a snapshot.
func Adopt(target, volume string, log *slog.Logger) *Disk {
	d := newDisk(target, volume, log)
	d.turn <- struct{}{}
	go func() {
		defer func() { <-d.turn }()
		if err := d.run(Request{Op: Thaw}); err != nil {
			d.log.Debug("cannot thaw the file system of an adopted block volume", "err", err)
		}
	}()
	return d
}

func newDisk(target, volume string, log *slog.Logger) *Disk {
	d := idleDisk(target, volume, log)
	go weekly(volume, d.released, d.trim)
	return d
}

// idleDisk returns a Disk without a weekly trim.
func idleDisk(target, volume string, log *slog.Logger) *Disk {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	d := &Disk{target: target, log: log.With("volume", volume), turn: make(chan struct{}, 1),
		released: make(chan struct{}), helpers: map[*helper]bool{}}
	d.release = sync.OnceFunc(func() { close(d.released) })
	return d
}

// Do executes a request after all earlier requests. If ctx is canceled, Do returns, but an
// operation that has started continues, because a repair or resize must not be interrupted.
func (d *Disk) Do(ctx context.Context, r Request) error {
	switch r.Op {
	case Format, Mount, Freeze, Thaw, Sync, Unmount:
	default:
		return fmt.Errorf("unknown operation %q; allowed: format, mount, freeze, thaw, sync, unmount", r.Op)
	}
	return d.inTurn(ctx, func() error { return d.do(r) })
}

// inTurn runs work after all earlier operations. Work that has begun continues when ctx ends.
func (d *Disk) inTurn(ctx context.Context, work func() error) error {
	select {
	case d.turn <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	done := make(chan error, 1)
	go func() {
		defer func() { <-d.turn }()
		done <- work()
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// do executes a request. It first ends any freeze, so that the Mount of a new sidecar ends the
// Freeze of a crashed one.
func (d *Disk) do(r Request) error {
	var thawed error
	if h := d.frozen; h != nil {
		d.frozen, thawed = nil, d.finish(h)
	}
	switch r.Op {
	case Thaw:
		return thawed
	case Freeze:
		h, err := d.start(r)
		if err != nil {
			return err
		}
		if err := h.nextReply(); err != nil {
			_ = d.finish(h) // the helper sends no second reply after a failure
			return err
		}
		d.frozen = h
		return nil
	}
	return d.run(r)
}

func (d *Disk) run(r Request) error {
	h, err := d.start(r)
	if err != nil {
		return err
	}
	return d.finish(h)
}

func (d *Disk) start(r Request) (*helper, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.helpers == nil {
		return nil, errors.New("the block volume is closed")
	}
	h, err := startHelper(job{Request: r, Target: d.target, Raw: d.raw})
	if err == nil {
		d.helpers[h] = true
	}
	return h, err
}

func (d *Disk) finish(h *helper) error {
	err := h.finish()
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.helpers, h)
	return err
}

func (d *Disk) trim() {
	if err := d.run(Request{Op: opTrim}); err != nil {
		d.log.Warn("weekly fstrim of the block volume failed", "err", err)
	}
}

const week = 7 * 24 * time.Hour

// weekly calls work once a week, at a time derived from name. The fixed time ensures that even a
// pod that restarts daily gets its turn, and spreads the volumes of a node over the week.
func weekly(name string, stop <-chan struct{}, work func()) {
	offset := time.Duration(crc32.ChecksumIEEE([]byte(name))) * time.Second % week
	for {
		next := time.Now().Add(-offset).Truncate(week).Add(offset + week)
		select {
		case <-stop:
			return
		case <-time.After(time.Until(next)):
			work()
		}
	}
}

// Release stops the weekly trim and leaves all mounts in place for the next holder.
func (d *Disk) Release() { d.release() }

// Close kills the helpers and calls Clear or ClearRaw. The FUSE connection must have been aborted.
func (d *Disk) Close() error {
	d.release()
	d.mu.Lock()
	helpers := d.helpers
	d.helpers = nil
	d.mu.Unlock()
	for h := range helpers {
		h.kill()
	}
	if d.raw {
		return ClearRaw(d.target)
	}
	return Clear(d.target)
}
