package sidecar

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/remora-storage/remora/sidecar/podsocket"
)

// plugin returns a client for the node plugin.
func (c *Config) plugin() podsocket.Client {
	plugin := podsocket.Client{Socket: strings.TrimPrefix(c.Authority, "unix:"), Waiting: func(err error) {
		c.Logger.Warn("waiting for the node plugin or the API server", "err", err)
	}}
	if c.Keeper {
		plugin.Keeper = podsocket.Keeper{Tenant: c.Namespace, Token: c.Token}
	}
	return plugin
}

func (*sidecar) socket(flag string) string { return strings.TrimPrefix(flag, "unix:") }

// resolveNames gets from the node plugin the Volume object that each of the pod's volumes is bound
// to, and the node's settings. The names are not fixed, because a Deployment's pod takes over the
// Volumes of a deleted pod. In dev mode resolveNames does nothing.
func (s *sidecar) resolveNames(ctx context.Context) error {
	if !s.cfg.inCluster() {
		return nil
	}
	pod, err := s.cfg.plugin().Pod(ctx)
	if err != nil {
		return fmt.Errorf("get the pod's volumes from the node plugin: %w", err)
	}
	for _, v := range s.allVolumes() {
		name, ok := pod.Names[v.spec.Name]
		if !ok {
			return fmt.Errorf("the node plugin has no volume %q for this pod", v.spec.Name)
		}
		v.binding.SetName(name)
	}
	s.cfg.names, s.workflow = pod.Names, pod.Workflow
	s.applyPodInfo(pod)
	return nil
}

// applyPodInfo applies the node's settings that may change while the pod runs.
func (s *sidecar) applyPodInfo(p podsocket.Pod) {
	s.disks.KeepFree(p.KeepFree)
	s.lacks.Store(&p.Lacks)
}

// nodeRefreshInterval is how often watchNode polls the node plugin.
const nodeRefreshInterval = time.Minute

// watchNode polls the node's free space threshold and missing features until ctx is canceled. Pods
// are not restarted when an administrator changes the kubelet's eviction thresholds.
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

// refreshNode fetches the node's settings once. If the node plugin is unavailable, the previous
// settings stay in effect.
func (s *sidecar) refreshNode(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	plugin := s.cfg.plugin()
	plugin.Waiting = nil
	if pod, err := plugin.Pod(ctx); err == nil {
		s.applyPodInfo(pod)
	}
}
