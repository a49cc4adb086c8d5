package browse

import (
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/record"
)

// Read implements fuse.RawFileSystem.
func (fs *FS) Read(_ <-chan struct{}, in *fuse.ReadIn, buf []byte) (result fuse.ReadResult, status fuse.Status) {
	status = fs.with(in.NodeId, func(f file) error {
		n, err := f.Read(&cachefs.Caller{}, f.ino, in.Offset, buf[:min(len(buf), int(in.Size))])
		if err == nil {
			result = fuse.ReadResultData(buf[:n])
		}
		return err
	})
	return result, status
}

// Lseek implements fuse.RawFileSystem.
func (fs *FS) Lseek(_ <-chan struct{}, in *fuse.LseekIn, out *fuse.LseekOut) fuse.Status {
	return fs.with(in.NodeId, func(f file) (err error) {
		out.Offset, err = f.Seek(f.ino, in.Offset, in.Whence)
		return err
	})
}

// Readlink implements fuse.RawFileSystem.
func (fs *FS) Readlink(_ <-chan struct{}, h *fuse.InHeader) (target []byte, status fuse.Status) {
	status = fs.with(h.NodeId, func(f file) (err error) {
		target, err = f.Readlink(f.ino)
		return err
	})
	return target, status
}

// GetXAttr implements fuse.RawFileSystem.
func (fs *FS) GetXAttr(_ <-chan struct{}, h *fuse.InHeader, name string, dst []byte) (uint32, fuse.Status) {
	if fs.isList(h.NodeId) {
		return 0, fuse.ENODATA
	}
	return fs.xattr(h.NodeId, dst, func(f file) ([]byte, error) { return f.GetXattr(f.ino, name) })
}

// ListXAttr implements fuse.RawFileSystem.
func (fs *FS) ListXAttr(_ <-chan struct{}, h *fuse.InHeader, dst []byte) (uint32, fuse.Status) {
	if fs.isList(h.NodeId) {
		return 0, fuse.OK
	}
	return fs.xattr(h.NodeId, dst, func(f file) (list []byte, _ error) {
		names, err := f.ListXattr(f.ino)
		for _, name := range names {
			list = append(append(list, name...), 0)
		}
		return list, err
	})
}

func (fs *FS) xattr(node uint64, dst []byte, get func(file) ([]byte, error)) (uint32, fuse.Status) {
	var value []byte
	status := fs.with(node, func(f file) (err error) {
		value, err = get(f)
		return err
	})
	if copy(dst, value) < len(value) && status.Ok() {
		status = fuse.ERANGE
	}
	return uint32(len(value)), status
}

// StatFs implements fuse.RawFileSystem.
func (*FS) StatFs(_ <-chan struct{}, _ *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	*out = fuse.StatfsOut{Bsize: record.BlockSize, Frsize: record.BlockSize, NameLen: cachefs.MaxName}
	return fuse.OK
}
