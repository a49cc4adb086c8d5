package cachefs

import "github.com/remora-storage/remora/cachefs/meta"

// Whole is the former name of MappedWriteError.
//
// Deprecated: use MappedWriteError.
func (fs *FS) Whole(ino meta.Ino) error { return fs.MappedWriteError(ino) }

// Remembered is the former name of AddKernelRef.
//
// Deprecated: use AddKernelRef.
func (fs *FS) Remembered(ino meta.Ino) { fs.AddKernelRef(ino) }

// Tail returns an empty range.
//
// Deprecated: no page has to be invalidated before a file grows.
func (fs *FS) Tail(ino meta.Ino, off uint64) (from, to uint64) { return 0, 0 }
