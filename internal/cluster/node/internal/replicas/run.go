package replicas

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/cluster/node/internal/controllerapi"
	"github.com/remora-storage/remora/internal/cluster/node/internal/keepersocket"
	"github.com/remora-storage/remora/internal/cluster/node/internal/mailbox"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/internal/cluster/node/ledger"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

const (
	longestRetry = 5 * time.Second
	// firstListTimeout is how long the node's contact waits for the first list of its Volumes.
	firstListTimeout = 10 * time.Second
)

// Run runs the Service until ctx is canceled. The caller must first recover the pods of a previous
// plugin process.
func (s *Service) Run(ctx context.Context) error {
	// Assign before serving, so that a keeper never receives an empty view by mistake.
	s.assign()
	all, ctx := errgroup.WithContext(ctx)
	repeat := func(what string, woken chan struct{}, every time.Duration, step func(context.Context) error) {
		all.Go(func() error {
			Repeat(ctx, s.cfg.Logger, what, woken, every, step)
			return nil
		})
	}
	// The controller provisions claims once the nodes have contacts, which must have their stranded volumes.
	listing, listed := context.WithTimeout(ctx, firstListTimeout)
	defer listed()
	repeat("watch Volumes", nil, time.Second, func(ctx context.Context) error { return s.watchVolumes(ctx, listed) })
	repeat("watch node contacts", nil, time.Second, s.contacts.Watch)
	repeat("publish this node's contact", s.republish, 5*time.Second, func(ctx context.Context) error {
		<-listing.Done()
		return s.contacts.Publish(ctx)
	})
	repeat("test the links of blocked volumes", nil, health.Every, s.testLinks)
	repeat("assign disk directories", s.reassign, PodGrace/2, func(context.Context) error { s.assign(); return nil })
	repeat("save the addresses of peers", s.resave, sweepEvery, s.contacts.Save)
	repeat("cache volume keys", nil, prefetchEvery, s.prefetchKeys)
	repeat("keep shares of volume keys", nil, prefetchEvery, s.escrowKeys())
	repeat("repair Volumes that were rolled back", nil, time.Second, s.proveGrants)
	repeat("read the addresses of the API server", nil, longestRetry, s.readAPIServers)
	repeat("collect garbage", s.resweep, sweepEvery, s.sweep)
	all.Go(func() error { s.cfg.DataDisks.Run(ctx); return nil })
	for _, d := range s.cfg.DataDisks.All() {
		all.Go(func() error { s.shares.Run(ctx, d); return nil })
	}
	keepers := keepersocket.Server{Root: s.cfg.Root, Timeout: 2 * longestWatch, Logger: s.cfg.Logger,
		HandlerFor: func(k podsocket.Keeper) podsocket.Handler { return s.keeperHandler(k) }}
	all.Go(func() error { return keepers.Serve(ctx) })
	all.Go(func() error { return controllerapi.Serve(ctx, s.controllerAPI()) })
	return all.Wait()
}

// Repeat runs a step at an interval, and whenever it is woken, until ctx is canceled.
func Repeat(ctx context.Context, log *slog.Logger, what string, woken <-chan struct{}, every time.Duration, step func(context.Context) error) {
	// Jitter keeps the nodes from returning to the API server all at once.
	retry := backoff.Exponential{First: every, Max: max(every, longestRetry), Jitter: true}
	for lastErr := ""; ctx.Err() == nil; {
		err := step(ctx)
		if err == nil {
			lastErr = ""
			retry.Reset()
		} else if ctx.Err() == nil && err.Error() != lastErr {
			lastErr = err.Error()
			log.Warn("background task failed, retrying; running volumes are not affected", "what", what, "err", err)
		}
		select {
		case <-ctx.Done():
		case <-woken:
		case <-time.After(retry.Next()):
		}
	}
}

func (s *Service) controllerAPI() controllerapi.Config {
	return controllerapi.Config{Address: s.cfg.Address, CA: s.ca, IsController: s.cfg.Secrets.IsController, Health: s.Health, Forward: s.forward,
		RelayAccess: s.controllerRelayAccess, Trace: s.cfg.Trace, Logger: s.cfg.Logger}
}

// forward delivers a snapshot request, unless it is for a pod that has left the node.
func (s *Service) forward(ctx context.Context, to mailbox.Recipient, route snapshotapi.Route) (podsocket.Response, error) {
	addressed := func(p Pod) bool { return p.UID == to.Pod }
	if to.Pod != "" && !slices.ContainsFunc(s.cfg.Pods.Admitted(), addressed) {
		return podsocket.Response{}, errors.New("the pod is no longer on this node")
	}
	return s.mailbox.Send(ctx, to, route)
}

// watchVolumes keeps the ledger up to date until the watch ends. It calls listed after each full list.
func (s *Service) watchVolumes(ctx context.Context, listed func()) error {
	// One object that cannot be repaired must not stop the watch for the others.
	skip := func(err error) error {
		if errors.Is(err, kube.ErrRefused) {
			s.cfg.Logger.Error("the API server rejected a request to refresh a Volume; skipping it", "err", err)
			return nil
		}
		return err
	}
	return s.cfg.API.WatchVolumes(ctx, volume.NodeLabel(s.cfg.Node), kube.Watcher[v1alpha1.VolumeObject]{
		Listed: func(all []v1alpha1.VolumeObject) error {
			defer wake(s.resweep)
			defer listed()
			err := s.ledger.Listed(ctx, all)
			s.publishStranded(slices.DeleteFunc(s.ledger.All(), func(r ledger.Record) bool { return !r.Gone || r.Deleted }), nil)
			return skip(err)
		},
		Changed: func(o *v1alpha1.VolumeObject, removed bool) error {
			if !removed {
				return skip(s.ledger.Observe(ctx, o))
			}
			defer wake(s.resweep)
			return skip(s.ledger.Refresh(ctx, o.Namespace, o.Name))
		},
	})
}
