package session

import (
	"context"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/telemetry"
)

// fileSystem is the volume of a mount that is its only writer: a cachefs.FS, or a remote.View of one.
// Package cachefs documents the methods.
type fileSystem interface {
	names
	contents
	attributes
	mappedPages
	changeLog
	kernelReferences
}

type names interface {
	Lookup(parent meta.Ino, name string) (cachefs.Attr, error)
	Subdirectory(parent meta.Ino, name string) (meta.Ino, bool)
	Create(c *cachefs.Caller, parent meta.Ino, name string, n cachefs.Node) (cachefs.Attr, error)
	Tmpfile(c *cachefs.Caller, parent meta.Ino, n cachefs.Node) (cachefs.Attr, error)
	Link(c *cachefs.Caller, ino, parent meta.Ino, name string) (cachefs.Attr, error)
	Unlink(c *cachefs.Caller, parent meta.Ino, name string) error
	Rmdir(c *cachefs.Caller, parent meta.Ino, name string) error
	Rename(c *cachefs.Caller, parent meta.Ino, name string, to meta.Ino, toName string, flags uint32) error
	NextCookie() uint64
	ReadDir(ino meta.Ino, after uint64, visit func(meta.CookieEntry) bool) error
	ReadDirAttr(ino meta.Ino, after uint64, visit func(meta.CookieEntry, *cachefs.Attr) bool) error
}

type contents interface {
	Readlink(ino meta.Ino) ([]byte, error)
	Read(c *cachefs.Caller, ino meta.Ino, off uint64, dst []byte) (int, error)
	Write(c *cachefs.Caller, ino meta.Ino, off uint64, data []byte, killSuidgid bool) (int, error)
	Fallocate(c *cachefs.Caller, ino meta.Ino, mode uint32, off, n uint64) error
	CopyRange(c *cachefs.Caller, from meta.Ino, off uint64, to meta.Ino, toOff, n uint64) (int, error)
	Seek(ino meta.Ino, off uint64, whence uint32) (uint64, error)
	Fetch(ctx context.Context, c *cachefs.Caller)
	Usage() (cachefs.Statfs, error)
}

type attributes interface {
	Attr(ino meta.Ino) (cachefs.Attr, error)
	SetAttr(c *cachefs.Caller, ino meta.Ino, s cachefs.SetAttr) (cachefs.Attr, error)
	GetXattr(ino meta.Ino, name string) ([]byte, error)
	ListXattr(ino meta.Ino) ([]string, error)
	SetXattr(c *cachefs.Caller, ino meta.Ino, name string, value []byte, flags uint32) error
	RemoveXattr(c *cachefs.Caller, ino meta.Ino, name string) error
}

type mappedPages interface {
	Mapped(ino meta.Ino) (from, to uint64)
	Unseen(ino meta.Ino, off uint64, whence uint32) (from, to uint64)
	CompareCached(ino meta.Ino, off uint64, cached []byte)
	KeepZero(ino meta.Ino, from, to uint64) (release func())
	WasMapped(ino meta.Ino) bool
	MayBeMapped(ino meta.Ino) bool
	MappedWriteError(ino meta.Ino) error
}

type changeLog interface {
	Throttle(io *telemetry.IO)
	Admit() error
	Sync(ctx context.Context, c *cachefs.Caller) error
	FirstAnswer(unique uint64) ([]byte, bool)
	AnswerWritten(unique uint64)
}

type kernelReferences interface {
	AskKernel(known func(meta.Ino) bool)
	TookOver(known func(meta.Ino) bool)
	AddKernelRef(ino meta.Ino)
	Forget(ino meta.Ino, n uint64)
}

// Device is the disk of a block volume: a cachefs.Device, or a remote.Disk.
type Device interface {
	Ino() meta.Ino
	ReadFor(c *cachefs.Caller, off uint64, dst []byte) (int, error)
	WriteFor(c *cachefs.Caller, off uint64, data []byte) error
	DiscardFor(c *cachefs.Caller, off, n uint64) error
	Flush(ctx context.Context, io *telemetry.IO) error
}

// localFS is a fileSystem in this process.
type localFS struct{ *cachefs.FS }

func (fs localFS) Usage() (cachefs.Statfs, error) { return fs.Statfs(), nil }

// fileSystem returns the volume for one goroutine, whose current request caller describes. It returns nil
// for a shared or a read-only volume.
func (s *Session) fileSystem(caller *cachefs.Caller) fileSystem {
	switch {
	case s.cfg.Sole != nil:
		return s.cfg.Sole.View(caller)
	case s.fs != nil:
		return localFS{s.fs}
	}
	return nil
}

// disk returns the disk of a block volume, or nil.
func (c *Config) disk() Device {
	if c.Device != nil {
		return c.Device
	}
	return c.RemoteDevice
}
