package sidecar

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/sidecar/internal/backup"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/telemetry"
)

// serveRequests handles the requests for snapshots and metrics, which arrive in the node plugin's
// views, until ctx is canceled.
func (s *sidecar) serveRequests(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	for seen := []podsocket.Request(nil); ; {
		select {
		case <-ctx.Done():
			return
		case <-s.cluster.Updates():
		}
		waiting := s.cluster.View().Requests
		for _, r := range waiting {
			if !slices.Contains(seen, r) {
				work.Go(func() { s.respond(ctx, r) })
			}
		}
		seen = waiting
	}
}

func (s *sidecar) respond(ctx context.Context, r podsocket.Request) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second) // matches the controller's timeout
	defer cancel()
	if err := s.cfg.plugin().Respond(ctx, podsocket.Response{ID: r.ID, Reply: s.call(ctx, r)}); err != nil {
		s.cfg.Logger.Warn("cannot respond to a request from the node plugin", "err", err)
	}
}

func (s *sidecar) call(ctx context.Context, r podsocket.Request) snapshotapi.Reply {
	if r.Path == podsocket.MetricsPath {
		return snapshotapi.Reply{Code: http.StatusOK, Body: s.trace.Encode()}
	}
	request, err := r.Route.Request()
	if err != nil {
		return backup.Refusal(err)
	}
	ctx, span := s.trace.Serve(ctx, r.Traceparent, "sidecar."+request.Op.Verb(), telemetry.VolumeKey.String(request.Volume))
	reply := s.backup.Call(ctx, request)
	_, err = reply.Result()
	telemetry.End(span, err)
	return reply
}
