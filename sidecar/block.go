package sidecar

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/sidecar/status"
)

// A block volume is served like a filesystem volume, with these additional steps:
//
//  1. openDevice runs before the first FUSE request. It checks that the volume has the mode that
//     the pod requests, and opens the volume's disk.
//  2. formatOnce has the holder run mkfs, and records the success first in the log and then in the
//     Volume object. Applications get the disk only afterwards, and either record prevents a second
//     mkfs.
//  3. mountDisk has the holder mount the disk, unless the disk is already mounted. Only then is the
//     volume Mounted.
//  4. When the pod terminates, the sidecar keeps serving until the kernel has written back all
//     dirty data (termination.go).
//
// For a raw disk, step 2 extends the file instead of formatting it, and step 3 gives the device that size.

const mountRetryInterval = 5 * time.Second // delay between mount attempts

// openDevice checks that the volume's existing data matches the requested mode, filesystem or
// block. For a block volume it then opens the device.
func (v *volume) openDevice(ctx context.Context) error {
	have, err := v.fs.DiskType()
	switch {
	case err != nil:
	case have != "" && have != meta.DiskUnformatted:
		err = v.spec.CheckMode(v.binding.Name(), have)
	case v.binding.Object().FSType != "":
		err = &block.Error{Reason: block.Damaged, Message: "the Volume is recorded as formatted with " +
			v.binding.Object().FSType + ", but this replica has no file system; refusing to format it again: " +
			"keep the Volume, run `remora check` on each replica (docs/backup/verify-and-repair.md#check-a-disk), " +
			"and restore a snapshot under a new name if no replica has the file system"}
	}
	if err != nil {
		return err
	}
	if v.spec.FSType == "" {
		return v.fs.DropUnformatted()
	}
	device, err := v.fs.OpenDevice(ctx)
	if errors.Is(err, cachefs.ErrHasFiles) {
		return v.spec.CheckMode(v.binding.Name(), "")
	}
	v.device.Store(device)
	return err
}

// bringUpDisk formats and mounts a block volume. It runs concurrently with the pod's other volumes,
// which must not wait for a long file system check or a broken disk.
func (v *volume) bringUpDisk(ctx context.Context) error {
	if v.spec.FSType == "" || v.s.cfg.StandIn != nil {
		return nil
	}
	switch err := v.mountDisk(v.s.trace.Join(ctx, v.s.workflow)); {
	case err == nil:
		v.trace.TraceFirstIO(v.s.workflow)
		v.setState(status.Mounted)
	case ctx.Err() != nil:
	case block.Is(err, block.Damaged): // the disk image stays accessible for a repair
		v.setState(status.Damaged)
		v.s.cfg.Logger.Error("volume is not mounted", "volume", v.binding.Name(), "state", status.Damaged, "err", err)
	default:
		v.setState(status.Failed)
		return fmt.Errorf("volume %s: %w", v.binding.Name(), err)
	}
	return nil
}

// unlessUnreadable turns a corruption error into an ordinary failure if I/O requests failed during
// the file system check. A repair would overwrite blocks that are only temporarily unreadable.
func unlessUnreadable(err error, failures uint64) error {
	if failures == 0 || !block.Is(err, block.Damaged) {
		return err
	}
	return &block.Error{Reason: block.Failed, Message: fmt.Sprintf("%d I/O requests failed during the file "+
		"system check; do not repair the file system; fix: resolve the bucket, replica or disk space problem "+
		"that the sidecar's log reports", failures)}
}

// mountDisk retries until the disk is mounted or found to be corrupt, because an operator may add
// what the node is missing. Applications that mounted the disk under a previous sidecar are served
// in the meantime.
func (v *volume) mountDisk(ctx context.Context) error {
	log := v.s.cfg.Logger.With("volume", v.binding.Name(), "fs", v.spec.FSType)
	for {
		err := v.formatOnce(ctx)
		if err == nil {
			before, size := v.diskFailures(), v.binding.Object().Size
			if err = v.RunDiskOp(ctx, block.Mount); err == nil || block.Is(err, block.NoDirtyLimit) {
				v.growth.size.Store(size)
			}
			err = unlessUnreadable(err, v.diskFailures()-before)
		}
		switch {
		case block.Is(err, block.NotGrown), block.Is(err, block.NoDirtyLimit):
			log.Warn("block volume mounted, but growing its file system or limiting its dirty pages failed", "err", err)
			v.markFSGroupApplied()
			return nil
		case err == nil:
			log.Info("block volume mounted", "ioFlusher", v.s.flusher)
			v.markFSGroupApplied()
			return nil
		case v.group != nil && v.group.Status().Err != nil: // the replica has stopped, so the fsck result is meaningless
			return v.group.Status().Err
		case block.Is(err, block.Damaged) || !errors.As(err, new(*block.Error)):
			return err
		}
		v.setState(status.Failed)
		var retry <-chan time.Time
		if v.backup != nil && v.backup.Superseded() {
			log.Error("cannot mount block volume, because a mount writes and another site was promoted; see docs/backup/standby.md")
		} else {
			log.Error("cannot mount block volume, retrying", "err", err, "retry", mountRetryInterval)
			retry = time.After(mountRetryInterval)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-v.session.Done():
			return err
		case <-retry:
		}
	}
}

// diskFailures returns the number of the disk's requests that have failed in this process.
func (v *volume) diskFailures() uint64 {
	if d := v.remoteDisk.Load(); d != nil {
		return d.Failures()
	}
	return v.device.Load().Failures()
}

func (v *volume) formatOnce(ctx context.Context) error {
	if d := v.remoteDisk.Load(); d != nil {
		return v.formatRemoteOnce(ctx, d)
	}
	have, err := v.fs.DiskType()
	if err == nil && have == meta.DiskUnformatted && !v.spec.Raw() {
		err = v.RunDiskOp(ctx, block.Format)
	}
	if err != nil {
		return err
	}
	return v.markFormatted(ctx)
}

// markFormatted records the type of the disk, unless that was done before. It first extends a raw disk.
func (v *volume) markFormatted(ctx context.Context) error {
	have, err := v.fs.DiskType()
	if err == nil && v.spec.Raw() {
		err = v.device.Load().Extend()
	}
	if err == nil && have == meta.DiskUnformatted {
		err = v.fs.SetDiskType(ctx, v.spec.FSType)
	}
	if err != nil {
		return err
	}
	return v.binding.MarkFormatted(ctx)
}

// RunDiskOp has the holder run an operation on the volume's disk. If the node plugin is
// unavailable, RunDiskOp retries until the plugin is back.
func (v *volume) RunDiskOp(ctx context.Context, op block.Op) (err error) {
	o := v.binding.Object()
	r := block.Request{Op: op, FSType: v.spec.FSType, Size: o.Size}
	switch op {
	case block.Freeze:
		v.growth.setFrozen(true)
	case block.Thaw:
		defer v.growth.setFrozen(false)
	}
	r.Dirty = block.DirtyLimit(os.DirFS("/")) / int64(max(len(v.s.volumes)+len(v.s.remotes), 1))
	defer v.suspendLimits()() // the operation must not run into its timeout, or the pod's grace period
	end := v.s.blocks.begin(ctx, o.Name, op)
	defer func() { end(err) }()
	for {
		err := v.requestDiskOp(ctx, r)
		if err == nil {
			return nil
		}
		err = fmt.Errorf("%s block volume: %w", op, err)
		if errors.As(err, new(*block.Error)) || errors.As(err, new(*holder.RefusedError)) || !v.s.cfg.inCluster() {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(pluginRetryInterval):
		}
	}
}

func (v *volume) requestDiskOp(ctx context.Context, r block.Request) error {
	if r.Op == block.Mount {
		rule, err := v.pendingDiskFSGroup(ctx)
		if err != nil {
			return err
		}
		r.FSGroup, r.FSGroupPolicy = rule.GID, rule.Policy
	}
	return v.client.Disk(ctx, v.s.socket(v.s.cfg.Holder), r)
}

// HasDevice implements backup.Mount. A keeper cannot freeze the file system of a remote mount, and
// nobody that on a raw disk.
func (v *volume) HasDevice() bool { return v.device.Load() != nil && v.client != nil && !v.spec.Raw() }

// lostDevice reports whether err means that only a new pod can use a raw disk again. The process then keeps
// serving its other volumes.
func (v *volume) lostDevice(err error) bool {
	if !holder.IsDeviceLost(err) {
		return false
	}
	v.setState(status.Failed)
	v.s.cfg.Logger.Error("volume is not mounted", "volume", v.binding.Name(), "state", status.Failed, "err", err)
	return true
}

func (v *volume) blockStatus() *status.Block {
	d := v.device.Load()
	if v.remoteDisk.Load() != nil {
		return &status.Block{FSType: v.spec.FSType}
	} else if d == nil {
		return nil
	}
	return &status.Block{FSType: v.spec.FSType, Discarded: d.Discarded()}
}
