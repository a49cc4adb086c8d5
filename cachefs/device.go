package cachefs

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/telemetry"
)

// Device is the disk of a block volume: all that a loop device needs of it, and all that ublk or NBD would. Any
// number of calls may be in flight. Who changes it calls FS.Admit first.
//
// It differs from a file in what it leaves out: times, set-ID bits, and the first answers of requests. A request
// that the kernel sends again is done again, which is right for a disk: until it has its answer, the kernel sends
// no other for those blocks whose order matters.
type Device struct {
	fs        *FS
	ino       meta.Ino
	discarded atomic.Uint64
	failures  atomic.Uint64
	fullSince atomic.Pointer[time.Time] // nil: the last write found room
}

// Device returns a regular file as a disk.
func (fs *FS) Device(ino meta.Ino) *Device { return &Device{fs: fs, ino: ino} }

// Ino is the inode of the disk's file.
func (d *Device) Ino() meta.Ino { return d.ino }

// Read fills dst from off, as far as the disk goes.
func (d *Device) Read(span *telemetry.IO, off uint64, dst []byte) (int, error) {
	n, err := d.fs.Read(&Caller{IO: span}, d.ino, off, dst)
	return n, d.count(err)
}

// Failures is how many requests have failed in this process.
func (d *Device) Failures() uint64 { return d.failures.Load() }

func (d *Device) count(err error) error {
	if err != nil {
		d.failures.Add(1)
	}
	return err
}

// Write writes up to 1 MiB as one record: all of it or nothing, because a loop device takes a short write for
// a whole one. It survives the death of this process, and after Flush that of the node. EINVAL behind the end.
func (d *Device) Write(span *telemetry.IO, off uint64, data []byte) error {
	for f := (fetcher{fs: d.fs, io: span}); ; {
		switch err := d.write(span, off, data); {
		case err == nil:
			d.fullSince.Store(nil)
			return nil
		case !d.waitForSpace(err):
			if err := f.fetch(err); err != nil { // only tools such as e2fsck write parts of blocks
				return d.count(err)
			}
		}
	}
}

func (d *Device) write(span *telemetry.IO, off uint64, data []byte) error {
	fs := d.fs
	if err := fs.cfg.Log.Room(int64(len(data))); err != nil {
		return err
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	in, err := fs.view.inode(d.ino)
	if err != nil {
		return err
	}
	if off > in.Size || uint64(len(data)) > min(in.Size-off, record.ChunkSize) {
		return syscall.EINVAL
	}
	c, before := fs.begin(&Caller{IO: span}), in
	if err := c.write(d.ino, &in, off, data); err != nil {
		return err
	}
	if in != before {
		c.setInode(d.ino, in)
	}
	return c.commit(nil)
}

// Flush returns when every Write and Discard that has returned is on a majority of disks: one commit.
func (d *Device) Flush(ctx context.Context, span *telemetry.IO) error {
	for {
		if err := d.fs.Sync(ctx, &Caller{IO: span}); !d.waitForSpace(err) {
			return d.count(err)
		}
	}
}

// Discard makes n bytes from off read as zeros, and gives their space back.
func (d *Device) Discard(span *telemetry.IO, off, n uint64) error {
	for f := (fetcher{fs: d.fs, io: span}); ; {
		switch err := d.discard(span, off, n); {
		case err == nil:
			return nil
		case !d.waitForSpace(err):
			if err := f.fetch(err); err != nil {
				return d.count(err)
			}
		}
	}
}

func (d *Device) discard(span *telemetry.IO, off, n uint64) error {
	fs := d.fs
	fs.mu.Lock()
	defer fs.mu.Unlock()
	in, err := fs.view.inode(d.ino)
	if err != nil || off >= in.Size {
		return err
	}
	before := fs.counters.Used
	err = fs.punch(&Caller{IO: span}, d.ino, off, off+min(n, in.Size-off), false)
	d.discarded.Add(before - fs.counters.Used)
	return err
}

// Discarded is how many bytes of content Discard has freed in this process.
func (d *Device) Discarded() uint64 { return d.discarded.Load() }

// roomPatience is how long requests wait while a node's disk is full. The file system above has promised the
// space to its programs long ago, and stops for good when a write of its journal fails.
const fullDiskTimeout = time.Minute

// awaitRoom tells, after a pause, whether a request that ended with err is to be tried again.
func (d *Device) waitForSpace(err error) bool {
	if !errors.Is(err, syscall.ENOSPC) {
		return false
	}
	now := d.fs.cfg.Now()
	if d.fullSince.CompareAndSwap(nil, &now) {
		d.fs.cfg.Logger.Error("node disk is full; block volume requests wait until the limit expires and "+
			"then fail; free up space on the node",
			"limit", fullDiskTimeout, "err", err)
	}
	if since := d.fullSince.Load(); since != nil && now.Sub(*since) >= fullDiskTimeout {
		return false
	}
	select {
	case <-d.fs.fetches.Done():
		return false
	case <-time.After(d.fs.cfg.RetryAfter):
		return true
	}
}
