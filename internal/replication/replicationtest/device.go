package replicationtest

import (
	"context"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// devices wraps a volume so that writes within a file's size, hole punches and syncs use the block
// device interface.
type devices struct{ *cachefs.FS }

func (d devices) Write(c *cachefs.Caller, ino meta.Ino, off uint64, data []byte, kill bool) (int, error) {
	if a, err := d.Attr(ino); err != nil || off+uint64(len(data)) > a.Size {
		return d.FS.Write(c, ino, off, data, kill)
	}
	return len(data), d.Device(ino).Write(nil, off, data)
}

func (d devices) Fallocate(c *cachefs.Caller, ino meta.Ino, mode uint32, off, n uint64) error {
	if mode&cachefs.FallocPunchHole == 0 {
		return d.FS.Fallocate(c, ino, mode, off, n)
	}
	return d.Device(ino).Discard(nil, off, n)
}

func (d devices) Sync(ctx context.Context, _ *cachefs.Caller) error {
	return d.Device(meta.Root).Flush(ctx, nil)
}
