package remote

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/telemetry"
)

// Disk has the methods of cachefs.Device for a client. It is safe for concurrent use.
type Disk struct {
	m        *Mount
	ino      meta.Ino
	failures atomic.Uint64
}

// OpenDisk returns the disk of a block volume, which the owner has created.
func (m *Mount) OpenDisk() (*Disk, error) {
	a, err := m.View(&cachefs.Caller{}).Lookup(meta.Root, meta.DiskName)
	if err != nil {
		return nil, fmt.Errorf("open the backing file of a block volume: %w", err)
	}
	return &Disk{m: m, ino: a.Ino}, nil
}

// Type is like cachefs.FS.DiskType.
func (d *Disk) Type() (string, error) {
	value, err := d.m.View(&cachefs.Caller{}).GetXattr(meta.Root, meta.XattrDisk)
	return string(value), err
}

// MarkFormatted has the owner record, in the log and in the Volume object, that the disk has a file system.
// The owner extends a raw disk to the size of the volume.
func (d *Disk) MarkFormatted() error {
	return errorOf(d.m.View(&cachefs.Caller{}).query(request(opSetDiskType, d.ino, "")))
}

// Ino returns the inode number of the backing file.
func (d *Disk) Ino() meta.Ino { return d.ino }

// Failures returns the number of requests that have failed in this process.
func (d *Disk) Failures() uint64 { return d.failures.Load() }

func (d *Disk) count(err error) error {
	if err != nil {
		d.failures.Add(1)
	}
	return err
}

func (d *Disk) ReadFor(c *cachefs.Caller, off uint64, dst []byte) (int, error) {
	n, err := d.m.View(c).Read(c, d.ino, off, dst)
	return n, d.count(err)
}

func (d *Disk) WriteFor(c *cachefs.Caller, off uint64, data []byte) error {
	return d.change(c, &Request{Op: OpWrite, Ino: d.ino, Offset: off, Data: data})
}

func (d *Disk) DiscardFor(c *cachefs.Caller, off, n uint64) error {
	return d.change(c, &Request{Op: OpFallocate, Ino: d.ino, Mode: cachefs.FallocPunchHole, Offset: off, Length: n})
}

// change forwards a write or a discard. That of a sole client may be executed twice. On a shared disk, a
// repetition could overwrite the newer write of another client.
func (d *Disk) change(c *cachefs.Caller, q *Request) error {
	if d.m.client.cfg.Sole {
		return d.count(errorOf(d.m.View(c).query(q)))
	}
	return d.count(errorOf(d.m.View(c).change(c, q)))
}

// Flush returns nil, because each write was durable before its reply.
func (*Disk) Flush(context.Context, *telemetry.IO) error { return nil }

// SuspendLimits has the owner lift the I/O limits of a disk while it executes the requests that are
// sent until resume is called.
func (c *Client) SuspendLimits() (resume func()) {
	c.suspensions.Add(1)
	return func() { c.suspensions.Add(-1) }
}

func (c *Client) limitFlag(op Op) uint32 {
	if op.accessesDisk() && c.suspensions.Load() > 0 {
		return liftLimits
	}
	return 0
}

func (op Op) accessesDisk() bool { return op == OpRead || op == OpWrite || op == OpFallocate }
