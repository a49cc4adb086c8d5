package sidecar

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/sidecar/status"
)

const (
	growInterval = 500 * time.Millisecond // between checks of the cached Volume object
	growRetry    = time.Minute
)

// growth is the state of a volume's online expansion.
type growth struct {
	size atomic.Int64 // the size that applications can use; 0 while it is unknown

	mu     sync.Mutex // held while a disk grows or syncs
	frozen bool       // a snapshot has frozen the disk, and either operation would thaw it
}

func (g *growth) setFrozen(frozen bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.frozen = frozen
}

// followSize grows the volume whenever its Volume object gets a larger size, until ctx is canceled.
func (v *volume) followSize(ctx context.Context) {
	if v.s.cluster == nil {
		return
	}
	log := v.s.cfg.Logger.With("volume", v.binding.Name())
	for wait := growInterval; backoff.Sleep(ctx, wait); {
		wait = growInterval
		size := v.s.cluster.Assigned(v.binding.Name()).Size
		if size <= v.growth.size.Load() {
			continue
		}
		if grown, err := v.grow(ctx, size); err != nil && ctx.Err() == nil {
			log.Warn("cannot grow the volume, retrying", "size", size, "retry", growRetry, "err", err)
			wait = growRetry
		} else if grown {
			v.growth.size.Store(size)
			log.Info("volume has grown", "size", size)
		}
	}
}

// grow returns false if a disk is not mounted yet or is frozen.
func (v *volume) grow(ctx context.Context, size int64) (grown bool, _ error) {
	v.fs.Grow(uint64(size))
	v.binding.RaiseSize(size)
	if v.spec.FSType == "" {
		return true, nil
	} else if v.client == nil { // the client grows the disk, at the latest when it next mounts it
		file, err := v.fs.Attr(v.device.Load().Ino())
		return file.Size >= uint64(size)/record.BlockSize*record.BlockSize, err
	}
	return v.growDisk(ctx)
}

// growDisk grows the disk of a block volume to the size in its binding.
func (v *volume) growDisk(ctx context.Context) (grown bool, _ error) {
	v.growth.mu.Lock()
	defer v.growth.mu.Unlock()
	if v.growth.frozen || v.status().State != status.Mounted {
		return false, nil
	}
	if v.spec.Raw() {
		if err := v.formatOnce(ctx); err != nil {
			return false, err
		}
	}
	if err := v.RunDiskOp(ctx, block.Mount); err != nil && !block.Is(err, block.NoDirtyLimit) {
		return false, err
	}
	return true, nil
}
