package sidecar

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/block"
	"github.com/remora-storage/remora/sidecar/authority"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/ship"
)

// drainTime bounds the last flush of spans.
const drainTime = 2 * time.Second

// sidecar is a running one.
type sidecar struct {
	cfg     Config
	auth    objects
	trace   *telemetry.Recorder
	disks   *disks
	host    *host
	volumes []*volume
	lacks   atomic.Pointer[[]string] // what the node cannot do, as the node plugin says

	snapshots snapshots
	blocks    *blockMetrics
	diskUsage diskUsage
	flusher   bool // see block.BecomeFlusher
}

// Run serves the pod's volumes until ctx ends, a mount's holder is gone, or every mount has ended.
func Run(ctx context.Context, cfg Config) error {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return err
	}
	s := &sidecar{cfg: cfg, auth: authority.Files{Dir: strings.TrimPrefix(cfg.Authority, "file:")}}
	if cfg.held() {
		s.auth = newCluster(s.plugin())
	}
	cfg.Telemetry.Nodes = s.nodesOf
	if s.trace, err = newRecorder(cfg); err != nil {
		return err
	}
	s.openBucket()
	s.disks = &disks{cfg: &s.cfg, syncs: newJournalSyncs()}
	s.trace.Registry().MustRegister(s.disks.syncs, space{s})
	if err := errors.Join(s.trace.Registry().Register(s.disks), s.makeHost()); err != nil {
		return errors.Join(err, s.closeTrace())
	}
	for _, v := range s.cfg.Volumes {
		s.volumes = append(s.volumes, newVolume(s, v))
	}
	s.blocks, s.flusher = newBlockMetrics(s), s.hasDisks() && block.BecomeFlusher()
	s.trace.Registry().MustRegister(ship.Collector(s.shippers), s.blocks, usageMetrics{s})
	ctx, stop := s.untilUnmounted(ctx)
	defer stop()
	stopHTTP, err := s.listen()
	if err != nil {
		return errors.Join(err, s.closeTrace())
	}
	err = s.serve(ctx)
	if closeErr := s.close(); err == nil {
		err = closeErr
	}
	stopHTTP()
	return errors.Join(err, s.closeTrace())
}

// newRecorder starts the recorder of spans and metrics. A place for spans that cannot be used is no reason to keep a pod from its data.
func newRecorder(cfg Config) (*telemetry.Recorder, error) {
	t := cfg.Telemetry
	t.Service, t.Logger = cmp.Or(t.Service, "remora-sidecar"), cfg.Logger
	t.Resource = maps.Clone(t.Resource)
	if t.Resource == nil {
		t.Resource = map[string]string{}
	}
	t.Resource["service.instance.id"] = cmp.Or(t.Resource["service.instance.id"], cfg.PodUID, cfg.Pod)
	maps.Copy(t.Resource, map[string]string{
		"k8s.pod.name": cfg.Pod, "k8s.namespace.name": cfg.Namespace, "k8s.node.name": cfg.Node, "k8s.pod.uid": cfg.PodUID})
	r, err := telemetry.New(t)
	if err != nil && t.Endpoint != "" {
		cfg.Logger.Error("no spans are exported; the volumes are served all the same", "err", err)
		t.Endpoint = ""
		r, err = telemetry.New(t)
	}
	return r, err
}

// serve opens the volumes, one after another, and waits for the end.
func (s *sidecar) serve(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if err := s.learnNames(ctx); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	if s.cfg.held() {
		var asking sync.WaitGroup
		asking.Go(func() { s.learnNode(ctx) })
		asking.Go(func() { s.reportHealth(ctx) })
		if s.cfg.relayed() {
			asking.Go(func() { s.serveRequests(ctx) })
		}
		defer asking.Wait()
		defer cancel(nil)
	}
	s.host.start(ctx)
	done := make(chan struct{})
	defer close(done)
	go func() {
		select {
		case err := <-s.host.ended:
			cancel(err)
		case <-done:
		}
	}()
	if s.cfg.Keeper {
		<-ctx.Done()
		return unlessAsked(ctx)
	}
	if err := s.restoreVolumes(ctx); err != nil {
		if ctx.Err() != nil {
			return unlessAsked(ctx)
		}
		return err
	}
	for _, v := range s.volumes {
		if err := v.open(ctx); err != nil {
			if ctx.Err() != nil {
				return unlessAsked(ctx)
			}
			if state := stateOf(err); state == status.Damaged || state == status.MajorityLost {
				// Another start finds the same: stay, and say so. Replicas of other volumes are served meanwhile.
				s.cfg.Logger.Error("volume is not mounted", "volume", v.object.Name, "state", state, "err", err)
				<-ctx.Done()
				return unlessAsked(ctx)
			}
			return fmt.Errorf("volume %s: %w", v.object.Name, err)
		}
	}
	s.cfg.Logger.Info("all volumes are served", "pod", s.cfg.Pod, "volumes", len(s.volumes))
	var ended, registering sync.WaitGroup
	defer registering.Wait()
	defer cancel(nil)
	for _, v := range s.volumes {
		registering.Go(func() { v.register(ctx) })
		registering.Go(func() { v.measureDisk(ctx) })
		ended.Go(func() {
			if err := v.bringUpDisk(ctx); err != nil {
				cancel(err)
			}
		})
		ended.Go(func() {
			if err := v.wait(ctx); err != nil {
				cancel(err)
			}
		})
	}
	ended.Wait()
	return unlessAsked(ctx)
}

// unlessAsked is why ctx ended, unless somebody asked for it.
func unlessAsked(ctx context.Context) error {
	if err := context.Cause(ctx); err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// close lets go of everything: requests in flight are answered, what is accepted is applied, and a checkpoint makes the next start
// short.
func (s *sidecar) close() error {
	s.snapshots.end()
	var errs []error
	left := false
	for _, v := range s.volumes {
		v.close()
		left = left || v.left
	}
	errs = append(errs, s.host.close())
	if left { // its group still writes
		return errors.Join(errs...)
	}
	return errors.Join(append(errs, s.disks.close())...)
}

// makeHost makes what serves the replicas.
func (s *sidecar) makeHost() error {
	s.host = newHost(&s.cfg, s.auth, s.disks, s.withTier(openGroup))
	s.host.cluster, _ = s.auth.(*cluster)
	if s.cfg.Identity != "" || s.cfg.Mode == ModeNode {
		s.host.listen = s.openNetwork
	}
	return s.trace.Registry().Register(replicas{s.host})
}

// openNetwork opens what carries frames, and shows its metrics.
func (s *sidecar) openNetwork(h *host) (network, error) {
	net, err := openNetwork(h)
	if err != nil {
		return nil, err
	}
	if err := s.trace.Registry().Register(net); err != nil {
		return nil, errors.Join(err, net.Close())
	}
	return net, nil
}

func (s *sidecar) closeTrace() error {
	ctx, cancel := context.WithTimeout(context.Background(), drainTime)
	defer cancel()
	return s.trace.Close(ctx)
}
