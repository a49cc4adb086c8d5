package sidecar

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/remora-storage/remora/sidecar/authority"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

// plugin is the node plugin as this pod's socket shows it.
func (s *sidecar) plugin() authority.Node {
	plugin := authority.Node{Socket: s.socket(s.cfg.Authority), Waiting: func(err error) {
		s.cfg.Logger.Warn("waiting for the node plugin or the API server", "err", err)
	}}
	if s.cfg.Keeper {
		plugin.Keeper = authority.Keeper{Tenant: s.cfg.Namespace, Token: s.cfg.Token}
	}
	return plugin
}

func (*sidecar) socket(flag string) string { return strings.TrimPrefix(flag, "unix:") }

// attachOnce attaches; to a node plugin that is away, when it is back.
func (v *volume) attachOnce(ctx context.Context, path string) (*holder.Client, error) {
	for {
		c, err := holder.Attach(ctx, path, v.spec.Name)
		var refused *holder.RefusedError
		if err == nil || errors.As(err, &refused) || !v.s.cfg.held() {
			return c, err
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(offerPause):
		}
	}
}

// learnNames asks in node mode which Volumes the pod's volumes are (a Deployment's pod takes over those of one that is gone), and what the
// node's disk must keep free.
func (s *sidecar) learnNames(ctx context.Context) error {
	if !s.cfg.held() {
		return nil
	}
	pod, err := s.plugin().Pod(ctx)
	if err != nil {
		return fmt.Errorf("ask the node plugin for the pod's volumes: %w", err)
	}
	for _, v := range s.volumes {
		name, ok := pod.Names[v.spec.Name]
		if !ok {
			return fmt.Errorf("the node plugin knows no volume %q of this pod", v.spec.Name)
		}
		v.mu.Lock()
		v.object.Name = name
		v.mu.Unlock()
	}
	s.cfg.names = pod.Names
	s.learn(pod)
	return nil
}

// learn takes what may change while the pod runs.
func (s *sidecar) learn(p authority.Pod) {
	s.disks.keepFree(p.KeepFree)
	s.lacks.Store(&p.Lacks)
}

// learnNode goes on asking what the node's disk must keep free and what the node cannot do, until ctx ends: whoever changes the kubelet's thresholds
// starts no pod anew for it.
func (s *sidecar) learnNode(ctx context.Context) {
	tick := time.NewTicker(nodeEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			s.askNode(ctx)
		}
	}
}

// askNode asks once. While the plugin is away, what it has said before holds.
func (s *sidecar) askNode(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	plugin := s.plugin()
	plugin.Waiting = nil
	if pod, err := plugin.Pod(ctx); err == nil {
		s.learn(pod)
	}
}

// nodeEvery is how often learnNode asks.
const nodeEvery = time.Minute

// offerPause is between two tries to reach a node plugin that is away.
const offerPause = 200 * time.Millisecond

// keep waits for the end of the volume, and brings the mount's descriptor to the node plugin whenever that was started anew. Meanwhile
// requests are served as ever.
func (v *volume) keep(ctx context.Context) error {
	path := v.s.socket(v.s.cfg.Holder)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-v.session.Done():
			return v.session.Wait(ctx)
		case <-v.client.Done():
		}
		v.s.cfg.Logger.Info("the node plugin is away; serving on", "volume", v.object.Name)
		if err := v.offer(ctx, path); err != nil {
			return err
		}
	}
}

// unmountTime is how long the end of a mount may take after the plugin has forgotten it.
const unmountTime = 2 * time.Second

// refused ends a volume that the plugin does not know (any more): mostly it is just being unmounted, and the pod's others are served on.
func (v *volume) refused(err error) error {
	select {
	case <-v.session.Done():
		return nil
	case <-time.After(unmountTime):
		return fmt.Errorf("%w: %w", errHolderGone, err)
	}
}

// offer returns when the plugin has the descriptor, ctx has ended, or the mount is gone.
func (v *volume) offer(ctx context.Context, path string) error {
	for {
		err := v.client.Offer(ctx, path)
		var refused *holder.RefusedError
		switch {
		case err == nil:
			v.s.cfg.Logger.Info("the node plugin is back and holds the mount again", "volume", v.object.Name)
			v.s.askNode(ctx)
			return nil
		case errors.As(err, &refused):
			return v.refused(err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-v.session.Done():
			return nil
		case <-time.After(offerPause):
		}
	}
}
