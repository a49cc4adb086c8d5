package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// keeperTimeout is shorter than the controller's timeout, so that the cause of a failure reaches it.
const keeperTimeout = 15 * time.Second

// callKeeper serves a snapshot request for a claim that no pod uses.
func (s *Service) callKeeper(ctx context.Context, r snapshotapi.Request) snapshotapi.Reply {
	ctx, cancel := context.WithTimeout(ctx, keeperTimeout)
	defer cancel()
	switch q, err := s.awaitQueue(ctx, r.Volume); {
	case err != nil:
		return Refusal(err)
	case r.Op == snapshotapi.Create:
		o := s.cfg.Cluster.Assigned(r.Volume)
		return reply(q.Freeze(ctx, snapshot.Request{Name: r.Name, Schedule: r.Schedule, Class: o.Class, Size: o.Size,
			Full: r.Full, Traceparent: telemetry.Traceparent(ctx)}, snapshot.FreezeHooks{}))
	case r.Op == snapshotapi.Status:
		return reply(q.Status(ctx, r.Name))
	case r.Op == snapshotapi.Cancel:
		return reply(snapshotapi.Result{}, q.Cancel(r.Name))
	}
	return Refusal(fmt.Errorf("%w: %s needs the volume's pod", snapshotapi.ErrInvalid, r.Op.Verb()))
}

// awaitQueue waits until a replica that is assigned to this process is open, and returns its queue.
func (s *Service) awaitQueue(ctx context.Context, name string) (*snapshot.Queue, error) {
	for s.cfg.Relay != nil && s.cfg.Cluster.Assigned(name).UID != "" {
		if q := s.queues.Get(name); q != nil {
			return q, nil
		} else if !backoff.Sleep(ctx, 50*time.Millisecond) {
			return nil, fmt.Errorf("the replica of volume %s on node %s is not open: %w", name, s.cfg.Node, ctx.Err())
		}
	}
	return nil, fmt.Errorf("volume %s %w", name, errUnknownVolume)
}
