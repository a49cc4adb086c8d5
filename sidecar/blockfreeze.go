package sidecar

import (
	"context"
	"time"

	"github.com/remora-storage/remora/block"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// freezing is the replica of a block volume for a snapshot: whenever its store stands still, it has a clean file
// system with all that programs have written.
type freezing struct {
	snapshot.Replica
	v *volume
}

func (v *volume) withFreeze(r snapshot.Replica) snapshot.Replica {
	if v.device.Load() == nil {
		return r
	}
	return freezing{r, v}
}

func (f freezing) Still(ctx context.Context, work func(*store.Store) error) error {
	defer f.thaw(context.WithoutCancel(ctx)) // a Freeze whose answer was not waited for goes on, too
	if err := f.v.askHolder(ctx, block.Freeze); err != nil {
		return err
	}
	if err := f.v.device.Load().Flush(ctx, nil); err != nil {
		return err
	}
	return f.Replica.Still(ctx, work)
}

// thaw cannot fail the snapshot, which is at worst as after a power cut. The holder thaws by itself in the end.
func (f freezing) thaw(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := f.v.askHolder(ctx, block.Thaw); err != nil {
		f.v.s.cfg.Logger.Warn("the thaw after a snapshot failed", "volume", f.v.status().Volume, "err", err)
	}
}
