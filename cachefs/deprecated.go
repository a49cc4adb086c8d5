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
