package session

import (
	"context"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// deviceWorker is the worker of a block volume. It routes the loop device's I/O on the disk file to
// cachefs.Device.
type deviceWorker struct {
	*worker
	device Device
}

// handler returns the file system implementation that serves the worker's requests.
func (w *worker) handler() fuse.RawFileSystem {
	if m := w.s.remote; m != nil {
		return remoteWorker{w.RawFileSystem, w, m.inodes}
	} else if w.s.cfg.disk() == nil {
		return w
	} else if w.s.cfg.Raw {
		return newRawWorker(deviceWorker{w, w.s.cfg.disk()})
	}
	return deviceWorker{w, w.s.cfg.disk()}
}

// sync serves an fsync, which for a block volume is a flush of the disk.
func (w *worker) sync(ctx context.Context) error {
	if w.s.cfg.Sole != nil {
		return w.syncSole()
	} else if w.s.cfg.Device != nil && w.s.cfg.SyncWrites {
		return nil // a flush covers only completed writes, and each was durable before its reply
	} else if d := w.s.cfg.disk(); d != nil {
		return d.Flush(ctx, w.caller.IO)
	}
	return w.fs.Sync(ctx, &w.caller)
}

func (w deviceWorker) Read(cancel <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	if meta.Ino(in.NodeId) != w.device.Ino() {
		return w.worker.Read(cancel, in, buf)
	}
	return w.readDisk(in, buf)
}

func (w deviceWorker) readDisk(in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	w.caller.IO.SetRange(int64(in.Offset), int(in.Size))
	n, err := w.device.ReadFor(&w.caller, in.Offset, buf)
	if err != nil {
		return nil, w.status(err)
	}
	return fuse.ReadResultData(buf[:n]), fuse.OK
}

func (w deviceWorker) Write(cancel <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	if meta.Ino(in.NodeId) != w.device.Ino() {
		return w.worker.Write(cancel, in, data)
	}
	return w.writeDisk(in, data)
}

func (w deviceWorker) writeDisk(in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	w.caller.IO.SetRange(int64(in.Offset), len(data))
	if started, err := w.pipeline(in, w.device.Ino(), data); started {
		return uint32(len(data)), w.status(err)
	}
	return uint32(len(data)), w.status(w.device.WriteFor(&w.caller, in.Offset, data))
}

// Fallocate serves the loop device's discard and write-zeroes operations.
func (w deviceWorker) Fallocate(cancel <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	if meta.Ino(in.NodeId) != w.device.Ino() || !discards(in) {
		return w.worker.Fallocate(cancel, in)
	}
	return w.discard(in)
}

func discards(in *fuse.FallocateIn) bool {
	return in.Mode&(cachefs.FallocPunchHole|cachefs.FallocZeroRange) != 0
}

func (w deviceWorker) discard(in *fuse.FallocateIn) fuse.Status {
	w.caller.IO.SetRange(int64(in.Offset), int(in.Length))
	return w.status(w.device.DiscardFor(&w.caller, in.Offset, in.Length))
}
