package sidecar

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/sidecar/internal/remote"
	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
)

const (
	measureEvery = 5 * time.Second
	// measureRetry is the delay after a rejected measurement. It is long because a node plugin of
	// an older release logs every rejection.
	measureRetry = time.Minute
)

// diskUsage holds the last measurement of each volume whose file system the sidecar does not see. The
// holder measures a block volume, and the owner that of a remote mount.
type diskUsage struct {
	mu       sync.Mutex
	measured map[*volume]health.Usage
}

func (d *diskUsage) get(v *volume) health.Usage {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.measured[v]
}

func (d *diskUsage) set(v *volume, usage health.Usage) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.measured == nil {
		d.measured = map[*volume]health.Usage{}
	}
	d.measured[v] = usage
}

// usage returns how full the volume is, or the zero Usage while that is unknown.
func (v *volume) usage() health.Usage {
	if v.spec.FSType != "" || v.remote.Load() != nil {
		return v.s.diskUsage.get(v)
	}
	fs := v.FS()
	if fs == nil {
		return health.Usage{}
	}
	c := fs.Capacity()
	free := (c.Size - min(c.Used, c.Size)) / record.BlockSize * record.BlockSize // round down as statfs does
	return health.Usage{Bytes: c.Size, UsedBytes: c.Size - free, Inodes: c.Inodes, UsedInodes: c.Files}
}

// measureDisk keeps the usage of a block volume current until ctx ends. A measurement starts a
// process, so it is skipped while nothing is written to the disk. The kernel commits any change of
// the file system within 35 seconds.
func (v *volume) measureDisk(ctx context.Context) {
	if v.spec.FSType == "" || v.spec.Raw() {
		return
	}
	var measuredAt uint64 // log index of the last measurement
	for wait := time.Second; backoff.Sleep(ctx, wait); {
		st := v.status()
		if st.State != status.Mounted || st.CommittedIndex == measuredAt && !st.Remote {
			continue
		}
		wait = measureEvery
		usage, err := v.client.DiskUsage(ctx, v.s.socket(v.s.cfg.Holder))
		if errors.As(err, new(*holder.RefusedError)) {
			wait = measureRetry
		}
		if err != nil {
			v.s.cfg.Logger.Debug("cannot measure the file system", "volume", st.Volume, "err", err)
			continue
		}
		measuredAt = st.CommittedIndex
		v.s.diskUsage.set(v, health.Usage(usage))
	}
}

// measureRemote keeps the usage of a remote mount current until ctx ends or owner is closed. Its
// requests also make an idle mount notice that its owner is gone.
func (v *volume) measureRemote(ctx context.Context, owner *remote.Client) {
	for wait := time.Duration(0); backoff.Sleep(ctx, wait); wait = measureEvery {
		reply, err := owner.Do(&remote.Request{Op: remote.OpStatfs})
		if err != nil {
			return
		}
		if s, err := reply.Statfs(); err == nil && v.spec.FSType != "" { // measureDisk finds the usage
			v.followRemoteSize(ctx, int64(s.Size))
		} else if err == nil {
			v.s.diskUsage.set(v, health.Usage{Bytes: s.Size, UsedBytes: min(s.Used, s.Size), Inodes: s.Inodes, UsedInodes: s.Files})
		}
	}
}
