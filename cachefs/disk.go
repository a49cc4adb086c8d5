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

// ErrHasFiles is returned by OpenDevice for a volume of files that is not empty.
var ErrHasFiles = errors.New("volume contains files and cannot be used as a block volume")

// DiskType is the value of meta.XattrDisk; empty for a volume of files.
func (fs *FS) DiskType() (string, error) {
	value, err := fs.GetXattr(meta.Root, meta.XattrDisk)
	if errors.Is(err, syscall.ENODATA) {
		return "", nil
	}
	return string(value), err
}

// SetDiskType records, durably, that the disk was formatted. The record is behind all that mkfs has written.
func (fs *FS) SetDiskType(ctx context.Context, fsType string) error {
	if err := fs.SetXattr(&Caller{}, meta.Root, meta.XattrDisk, []byte(fsType), 0); err != nil {
		return err
	}
	return fs.Sync(ctx, &Caller{})
}

// OpenDevice returns the volume's disk. An empty volume gets one, unformatted and of no size.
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

// DropUnformatted makes an empty volume of files of one whose disk was never formatted, and leaves others alone.
func (fs *FS) DropUnformatted() error {
	if fsType, err := fs.DiskType(); err != nil || fsType != meta.DiskUnformatted {
		return err
	}
	if err := fs.Unlink(&Caller{}, meta.Root, meta.DiskName); err != nil && !errors.Is(err, syscall.ENOENT) {
		return err
	}
	return fs.RemoveXattr(&Caller{}, meta.Root, meta.XattrDisk)
}

// ViewDisk reads the formatted disk of a replica that nobody serves; nil if it has none.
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
