package sidecar

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/podsocket"
)

// ErrRestart is returned by Run after a clean shutdown if the pod has become the owner of a volume
// that another pod's sidecar served. The caller must start a new sidecar process at once, because
// application I/O is blocked meanwhile.
var ErrRestart = errors.New("the pod has taken over a volume, so the sidecar must restart")

// standbyInterval is how often a sidecar checks whether it must take over a shared volume.
const standbyInterval = 250 * time.Millisecond

// addClaims gets the pod's claims from the node plugin, and adds those that this sidecar must serve
// to c.Volumes.
func (c *Config) addClaims(ctx context.Context) error {
	if !c.Claims {
		return nil
	}
	pod, err := c.plugin().Pod(ctx)
	if err != nil {
		return fmt.Errorf("get the pod's claims from the node plugin: %w", err)
	}
	c.claims, c.Volumes = pod.Claims, slices.Clone(c.Volumes)
	for _, claim := range pod.Claims {
		switch v, err := claim.Volume(); {
		case err != nil:
			return fmt.Errorf("claim %s: %w", claim.Name, err)
		case claim.Standby:
			c.Logger.Info("another pod's sidecar serves the claim, standing by", "claim", claim.Name)
			c.standby = append(c.standby, pod.Names[v.Name])
		default:
			c.Volumes = append(c.Volumes, v)
		}
	}
	return nil
}

// awaitTakeover returns ErrRestart once the pod owns a volume for which the sidecar stands by. It
// returns nil when ctx is canceled.
func (s *sidecar) awaitTakeover(ctx context.Context) error {
	plugin := s.cfg.plugin()
	plugin.Waiting = nil
	for backoff.Sleep(ctx, standbyInterval) {
		pod, _ := plugin.Pod(ctx) // retries while the plugin is unavailable
		for _, was := range s.cfg.claims {
			owned := func(now podsocket.Claim) bool { return now.Name == was.Name && !now.Standby }
			if was.Standby && slices.ContainsFunc(pod.Claims, owned) {
				s.cfg.Logger.Info("taking over a claim from a pod that has ended", "claim", was.Name)
				return ErrRestart
			}
		}
	}
	return nil
}

func (v *volume) skipsFSGroup() bool {
	return slices.ContainsFunc(v.s.cfg.claims, func(c podsocket.Claim) bool {
		return c.Name == v.spec.Claim && c.SkipFSGroup
	})
}
