package browse

import (
	"log/slog"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/tiering/pack"
)

// RootFS is a FUSE file system whose root is the root of one stored snapshot. Its node IDs are the
// snapshot's inode numbers, so another process can take over the connection.
type RootFS struct{ *FS }

// NewRootFS returns the file system of a snapshot. A request waits up to timeout for the bucket.
func NewRootFS(b *Browser, m *pack.Manifest, timeout time.Duration, logger *slog.Logger) RootFS {
	return RootFS{&FS{readOnly: readOnly{fuse.NewDefaultRawFileSystem()}, b: b, logger: logger, root: m, timeout: timeout}}
}

// Open returns ENOSYS, after which the kernel opens files by itself and keeps their cached pages.
func (RootFS) Open(interrupt, *fuse.OpenIn, *fuse.OpenOut) fuse.Status { return fuse.ENOSYS }

// OpenDir is like Open, for directories.
func (RootFS) OpenDir(interrupt, *fuse.OpenIn, *fuse.OpenOut) fuse.Status { return fuse.ENOSYS }

// StatFs reports a file system that is exactly as large as its content.
func (fs RootFS) StatFs(cancel interrupt, h *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	status := fs.FS.StatFs(cancel, h, out)
	out.Blocks = uint64(max(fs.root.Blocks, 1))
	return status
}
