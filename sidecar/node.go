package sidecar

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/remora-storage/remora/sidecar/authority"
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

// learnNames asks in node mode which Volumes the pod's volumes are (a Deployment's pod takes over those of one that is gone), and what the
// node's disk must keep free.
func (s *sidecar) resolveNames(ctx context.Context) error {
	if !s.cfg.inCluster() {
		return nil
	}
	pod, err := s.plugin().Pod(ctx)
	if err != nil {
		return fmt.Errorf("get the pod's volumes from the node plugin: %w", err)
	}
	for _, v := range s.volumes {
		name, ok := pod.Names[v.spec.Name]
		if !ok {
			return fmt.Errorf("the node plugin has no volume %q for this pod", v.spec.Name)
		}
		v.claim.SetName(name)
	}
	s.cfg.names = pod.Names
	s.applyPodInfo(pod)
	return nil
}

// learn takes what may change while the pod runs.
func (s *sidecar) applyPodInfo(p authority.Pod) {
	s.disks.KeepFree(p.KeepFree)
	s.lacks.Store(&p.Lacks)
}

// nodeEvery is how often learnNode asks.
const nodeRefreshInterval = time.Minute

// learnNode goes on asking what the node's disk must keep free and what the node cannot do, until ctx ends: whoever changes the kubelet's thresholds
// starts no pod anew for it.
func (s *sidecar) watchNode(ctx context.Context) {
	tick := time.NewTicker(nodeRefreshInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			s.refreshNode(ctx)
		}
	}
}

// askNode asks once. While the plugin is away, what it has said before holds.
func (s *sidecar) refreshNode(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	plugin := s.plugin()
	plugin.Waiting = nil
	if pod, err := plugin.Pod(ctx); err == nil {
		s.applyPodInfo(pod)
	}
}
