package browse

import "github.com/hanwen/go-fuse/v2/fuse"

// readOnly rejects every modifying operation with EROFS.
type readOnly struct{ fuse.RawFileSystem }

type interrupt = <-chan struct{}

func (readOnly) SetAttr(interrupt, *fuse.SetAttrIn, *fuse.AttrOut) fuse.Status { return fuse.EROFS }

func (readOnly) Mknod(interrupt, *fuse.MknodIn, string, *fuse.EntryOut) fuse.Status {
	return fuse.EROFS
}

func (readOnly) Mkdir(interrupt, *fuse.MkdirIn, string, *fuse.EntryOut) fuse.Status {
	return fuse.EROFS
}

func (readOnly) Symlink(interrupt, *fuse.InHeader, string, string, *fuse.EntryOut) fuse.Status {
	return fuse.EROFS
}

func (readOnly) Create(interrupt, *fuse.CreateIn, string, *fuse.CreateOut) fuse.Status {
	return fuse.EROFS
}

func (readOnly) Tmpfile(interrupt, *fuse.CreateIn, *fuse.CreateOut) fuse.Status { return fuse.EROFS }

func (readOnly) Link(interrupt, *fuse.LinkIn, string, *fuse.EntryOut) fuse.Status { return fuse.EROFS }

func (readOnly) Unlink(interrupt, *fuse.InHeader, string) fuse.Status { return fuse.EROFS }

func (readOnly) Rmdir(interrupt, *fuse.InHeader, string) fuse.Status { return fuse.EROFS }

func (readOnly) Rename(interrupt, *fuse.RenameIn, string, string) fuse.Status { return fuse.EROFS }

func (readOnly) SetXAttr(interrupt, *fuse.SetXAttrIn, string, []byte) fuse.Status { return fuse.EROFS }

func (readOnly) RemoveXAttr(interrupt, *fuse.InHeader, string) fuse.Status { return fuse.EROFS }

func (readOnly) Fallocate(interrupt, *fuse.FallocateIn) fuse.Status { return fuse.EROFS }

func (readOnly) Write(interrupt, *fuse.WriteIn, []byte) (uint32, fuse.Status) { return 0, fuse.EROFS }

// CopyFileRange returns EXDEV, which makes the kernel fall back to reads and writes.
func (readOnly) CopyFileRange(interrupt, *fuse.CopyFileRangeIn) (uint32, fuse.Status) {
	return 0, fuse.EXDEV
}
