package cachefs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/seal"
)

// ErrHasFiles is returned by OpenDevice for a non-empty volume that is not a block volume.
var ErrHasFiles = errors.New("volume contains files and cannot be used as a block volume")

// DiskType returns the file system type of a block volume (meta.XattrDisk), or "" for a file
// volume.
func (fs *FS) DiskType() (string, error) {
	value, err := fs.GetXattr(meta.Root, meta.XattrDisk)
	if errors.Is(err, syscall.ENODATA) {
		return "", nil
	}
	return string(value), err
}

// SetDiskType durably records the file system type of a block volume. In the log, the record
// follows all writes that mkfs has made.
func (fs *FS) SetDiskType(ctx context.Context, fsType string) error {
	if err := fs.SetXattr(&Caller{}, meta.Root, meta.XattrDisk, []byte(fsType), 0); err != nil {
		return err
	}
	return fs.Sync(ctx, &Caller{})
}

// OpenDevice returns the disk of a block volume. On an empty volume, it creates an unformatted disk
// of size 0.
func (fs *FS) OpenDevice(ctx context.Context) (*Device, error) {
	fsType, err := fs.DiskType()
	if err == nil && fsType == "" {
		if fs.Statfs().Files > 1 {
			return nil, ErrHasFiles
		}
		fsType, err = meta.DiskUnformatted, fs.SetDiskType(ctx, meta.DiskUnformatted)
	}
	if err != nil {
		return nil, err
	}
	file, err := fs.Lookup(meta.Root, meta.DiskName)
	if errors.Is(err, syscall.ENOENT) && fsType == meta.DiskUnformatted {
		file, err = fs.Create(&Caller{}, meta.Root, meta.DiskName, Node{Mode: syscall.S_IFREG | 0o600})
	}
	if err != nil {
		return nil, fmt.Errorf("open backing file of block volume: %w", err)
	}
	return fs.Device(file.Ino), nil
}

// DropUnformatted turns a block volume that was never formatted back into an empty file volume. It
// does nothing to other volumes.
func (fs *FS) DropUnformatted() error {
	if fsType, err := fs.DiskType(); err != nil || fsType != meta.DiskUnformatted {
		return err
	}
	if err := fs.Unlink(&Caller{}, meta.Root, meta.DiskName); err != nil && !errors.Is(err, syscall.ENOENT) {
		return err
	}
	return fs.RemoveXattr(&Caller{}, meta.Root, meta.XattrDisk)
}

// ViewDisk returns a reader for the formatted disk of a replica that is not being served. The
// reader is nil if the replica has no formatted disk.
func ViewDisk(state State, keys *seal.Keys) (fsType string, disk *io.SectionReader, err error) {
	value, ok, err := state.Get(meta.XattrKey(meta.Root, meta.XattrDisk))
	if err != nil || !ok || string(value) == meta.DiskUnformatted {
		return "", nil, err
	}
	fs := unopened(Config{State: state, Keys: keys})
	file, err := fs.Lookup(meta.Root, meta.DiskName)
	if err != nil {
		return "", nil, fmt.Errorf("open backing file of block volume: %w", err)
	}
	return string(value), io.NewSectionReader(diskReader{fs.Device(file.Ino)}, 0, int64(file.Size)), nil
}

type diskReader struct{ *Device }

func (r diskReader) ReadAt(dst []byte, off int64) (int, error) { return r.Read(nil, uint64(off), dst) }
