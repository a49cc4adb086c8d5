package session

import (
	"fmt"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// rawNode is the node ID of a raw disk. It is fixed, because the kernel learns it from the stub, before
// the volume is open.
const rawNode = 2

// rawTree is what all servers of a raw disk have in common: a root directory in which every name is the disk.
type rawTree struct {
	fuse.RawFileSystem // returns ENOSYS
	size               func() (uint64, fuse.Status)
}

func fixedRawTree(size uint64) rawTree {
	return rawTree{fuse.NewDefaultRawFileSystem(), func() (uint64, fuse.Status) { return size, fuse.OK }}
}

func (t rawTree) attr(node uint64, out *fuse.Attr) (status fuse.Status) {
	if *out = (fuse.Attr{Ino: node, Mode: syscall.S_IFDIR | 0o700, Nlink: 1}); node == rawNode {
		out.Mode = syscall.S_IFREG | 0o600
		out.Size, status = t.size()
	}
	return status
}

func (t rawTree) Lookup(_ <-chan struct{}, _ *fuse.InHeader, _ string, out *fuse.EntryOut) fuse.Status {
	out.NodeId = rawNode
	out.SetEntryTimeout(cacheTime)
	out.SetAttrTimeout(cacheTime)
	return t.attr(rawNode, &out.Attr)
}

func (t rawTree) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	out.SetTimeout(cacheTime)
	return t.attr(in.NodeId, &out.Attr)
}

// SetAttr changes nothing. The holder truncates the file so that the kernel learns its size from the reply.
// Statx makes the kernel use GETATTR.
func (rawTree) Statx(<-chan struct{}, *fuse.StatxIn, *fuse.StatxOut) fuse.Status { return fuse.ENOSYS }

func (t rawTree) SetAttr(cancel <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	return t.GetAttr(cancel, &fuse.GetAttrIn{InHeader: in.InHeader}, out)
}

// Open and Flush return ENOSYS, after which the kernel no longer sends them.
func (rawTree) Open(<-chan struct{}, *fuse.OpenIn, *fuse.OpenOut) fuse.Status { return fuse.ENOSYS }

func (rawTree) Flush(<-chan struct{}, *fuse.FlushIn) fuse.Status { return fuse.ENOSYS }

// StatFs gives the loop device its discard granularity.
func (rawTree) StatFs(_ <-chan struct{}, _ *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	*out = statfsOut(cachefs.Statfs{})
	return fuse.OK
}

// Fsync is reached only if the disk has no writes; see worker.prepare. After ENOSYS, the kernel would never
// send a flush again.
func (rawTree) Fsync(<-chan struct{}, *fuse.FsyncIn) fuse.Status { return fuse.OK }

// rawWorker is the worker of a writable raw disk.
type rawWorker struct {
	rawTree
	disk deviceWorker
}

func newRawWorker(w deviceWorker) rawWorker {
	return rawWorker{rawTree{w.RawFileSystem, func() (uint64, fuse.Status) {
		a, err := w.fs.Attr(w.device.Ino())
		return a.Size, w.status(err)
	}}, w}
}

func (r rawWorker) Read(_ <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	return r.disk.readDisk(in, buf)
}

func (r rawWorker) Write(_ <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	return r.disk.writeDisk(in, data)
}

func (r rawWorker) Fallocate(_ <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	if !discards(in) {
		return fuse.EINVAL
	}
	return r.disk.discard(in)
}

// rawSnapshot serves the disk in a snapshot as a read-only raw disk.
type rawSnapshot struct {
	rawTree
	files Snapshots
	disk  uint64 // node ID in files
}

func newRawSnapshot(files Snapshots) (Snapshots, error) {
	var disk fuse.EntryOut
	if status := files.Lookup(nil, &fuse.InHeader{NodeId: fuse.FUSE_ROOT_ID}, meta.DiskName, &disk); !status.Ok() {
		return nil, fmt.Errorf("find the disk in the snapshot: %w", syscall.Errno(status))
	}
	return rawSnapshot{fixedRawTree(disk.Size), files, disk.NodeId}, nil
}

func (rawSnapshot) Entry(*fuse.EntryOut) bool { return false }

func (r rawSnapshot) Read(cancel <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	ofDisk := *in
	ofDisk.NodeId = r.disk
	return r.files.Read(cancel, &ofDisk, buf)
}
