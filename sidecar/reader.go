package sidecar

import (
	"context"
	"fmt"

	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/sidecar/session"
	"github.com/remora-storage/remora/sidecar/status"
)

// serveReadOnly serves the snapshot of a ReadOnlyMany claim from the bucket, until ctx is canceled or
// the volume is unmounted. Such a volume has no replica, log or epoch. It needs no shutdown either,
// because a successor can repeat any request.
func (v *volume) serveReadOnly(ctx context.Context) error {
	sampling, err := samplingOf(v.spec.Trace)
	if err != nil {
		return err
	}
	v.trace = v.s.trace.Volume(v.binding.Name(), sampling)
	v.trace.SetClaim(v.spec.Claim)
	source, err := v.restorer.Source(ctx)
	if err != nil {
		return err
	}
	if v.client, err = v.attach(ctx); err != nil {
		return fmt.Errorf("attach to the mount: %w", err)
	}
	v.session, err = session.Start(session.Config{
		FD: v.client.FD, Connection: v.client, Init: v.client.Init, Reply: v.client.Reply, Requests: v.client.Requests,
		NoResend: v.s.cfg.NoResend, Snapshots: v.backup.ReadOnlyView(source), Raw: v.spec.Raw(), BufferBytes: v.s.memory.mountBytes,
		Volume: v.binding.Name(), Trace: v.trace, Logger: v.s.cfg.Logger,
	}, nil)
	if err == nil && v.spec.Raw() {
		err = v.RunDiskOp(ctx, block.Mount)
	}
	if err != nil && !block.Is(err, block.NoDirtyLimit) {
		return err
	}
	v.setState(status.Mounted)
	v.s.cfg.Logger.Info("serving a snapshot read-only", "volume", v.binding.Name(), "from", v.spec.Bucket.From)
	return v.wait(ctx)
}
