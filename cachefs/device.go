package cachefs

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/telemetry"
)

// Device exposes a file as the disk of a block volume. It provides what a loop device needs, which
// would also suffice for ublk or NBD. It is safe for concurrent use. Callers must call FS.Admit
// before each change.
//
// Unlike file operations, Device does not maintain timestamps or set-ID bits, and does not save
// responses. A re-sent request is executed again. That is safe for a disk, because the kernel does
// not send an order-dependent request for the same blocks until the first request has completed. Another
// kernel may, so a remote client's request does get a saved response if it has an ID.
type Device struct {
	fs        *FS
	ino       meta.Ino
	extending sync.Mutex
	discarded atomic.Uint64
	failures  atomic.Uint64
	fullSince atomic.Pointer[time.Time] // when the disk became full; nil after a successful write
}

// Device returns a Device that is backed by the regular file ino.
func (fs *FS) Device(ino meta.Ino) *Device { return &Device{fs: fs, ino: ino} }

// Ino returns the inode number of the backing file.
func (d *Device) Ino() meta.Ino { return d.ino }

// Extend grows the disk to the size of the volume, in whole blocks. It never shrinks the disk.
func (d *Device) Extend() error {
	d.extending.Lock()
	defer d.extending.Unlock()
	size := d.fs.Capacity().Size / record.BlockSize * record.BlockSize
	file, err := d.fs.Attr(d.ino)
	if err == nil && file.Size < size {
		_, err = d.fs.SetAttr(&Caller{}, d.ino, SetAttr{Size: &size})
	}
	return err
}

// Read reads into dst starting at off, and stops at the end of the device.
func (d *Device) Read(span *telemetry.IO, off uint64, dst []byte) (int, error) {
	return d.ReadFor(&Caller{IO: span}, off, dst)
}

// ReadFor is like Read, and uses the IO and Misses of caller.
func (d *Device) ReadFor(caller *Caller, off uint64, dst []byte) (int, error) {
	n, err := d.fs.Read(caller, d.ino, off, dst)
	return n, d.count(err)
}

// Failures returns the number of requests that have failed in this process.
func (d *Device) Failures() uint64 { return d.failures.Load() }

func (d *Device) count(err error) error {
	if err != nil && !errors.Is(err, ErrFetchNeeded) {
		d.failures.Add(1)
	}
	return err
}

// Write writes up to 1 MiB in a single record. It never writes partially, because a loop device
// treats a short write as complete. The data survives a crash of this process, and after Flush also
// the loss of the node. Write returns EINVAL for a range past the end of the device.
func (d *Device) Write(span *telemetry.IO, off uint64, data []byte) error {
	return d.WriteFor(&Caller{IO: span}, off, data)
}

// WriteFor is like Write, and uses the IO and Misses of caller.
func (d *Device) WriteFor(caller *Caller, off uint64, data []byte) error {
	for f := (fetcher{fs: d.fs, caller: caller}); ; {
		switch err := d.write(changer(caller), off, data, f.loaded); {
		case err == nil:
			d.fullSince.Store(nil)
			return nil
		case !d.waitForSpace(err):
			// Only partial-block writes, from tools such as e2fsck, need to fetch old data.
			if err := f.fetch(err); err != nil {
				return d.count(err)
			}
		}
	}
}

// changer returns the caller in whose name a request changes the disk.
func changer(caller *Caller) *Caller {
	if caller.Client != nil && caller.Unique != 0 {
		return caller
	}
	return &Caller{IO: caller.IO}
}

func (d *Device) write(caller *Caller, off uint64, data []byte, loaded []loadedBlock) error {
	fs := d.fs
	if err := fs.cfg.Log.Room(int64(len(data))); err != nil {
		return err
	}
	fs.lockForWrite(caller, d.ino, off, len(data))
	defer fs.unlockAfterWrite(len(data))
	in, err := fs.view.inode(d.ino)
	if err != nil {
		return err
	}
	if off > in.Size || uint64(len(data)) > min(in.Size-off, record.ChunkSize) {
		return syscall.EINVAL
	}
	c, before := fs.begin(caller), in
	c.mayLoad, c.loaded = true, loaded
	if err := c.write(d.ino, &in, off, data); err != nil {
		return err
	}
	if in != before {
		c.setInode(d.ino, in)
	}
	return c.commit(nil)
}

// Flush waits until every completed Write and Discard is durable on a quorum of replicas. This
// takes one commit.
func (d *Device) Flush(ctx context.Context, span *telemetry.IO) error {
	for {
		if err := d.fs.Sync(ctx, &Caller{IO: span}); !d.waitForSpace(err) {
			return d.count(err)
		}
	}
}

// Discard makes n bytes at off read as zeros and frees their space.
func (d *Device) Discard(span *telemetry.IO, off, n uint64) error {
	return d.DiscardFor(&Caller{IO: span}, off, n)
}

// DiscardFor is like Discard, and uses the IO and Misses of caller.
func (d *Device) DiscardFor(caller *Caller, off, n uint64) error {
	for f := (fetcher{fs: d.fs, caller: caller}); ; {
		switch err := d.discard(changer(caller), off, n); {
		case err == nil:
			return nil
		case !d.waitForSpace(err):
			if err := f.fetch(err); err != nil {
				return d.count(err)
			}
		}
	}
}

func (d *Device) discard(caller *Caller, off, n uint64) error {
	fs := d.fs
	fs.preloadRange(d.ino, off, 1)
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	in, err := fs.view.inode(d.ino)
	if err != nil || off >= in.Size {
		return err
	}
	freed, err := fs.punch(caller, d.ino, span{off, off + min(n, in.Size-off)}, false, fs.yield)
	d.discarded.Add(freed)
	return err
}

// Discarded returns the number of bytes that Discard has freed in this process.
func (d *Device) Discarded() uint64 { return d.discarded.Load() }

// fullDiskTimeout is how long requests are retried while a node's disk is full. Failing early would
// be worse: the file system on the device has already told applications that the space exists, and
// it shuts down permanently when a write to its journal fails.
const fullDiskTimeout = time.Minute

// waitForSpace reports whether a request that failed with err should be retried. For ENOSPC, it
// first waits for Config.RetryAfter.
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
