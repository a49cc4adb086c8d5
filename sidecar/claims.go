package sidecar

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/webhook/spec"
)

// ErrRestart is returned by Run after a clean shutdown if the pod has become the owner of a volume
// that another pod's sidecar served, or a mount has become remote or was replaced. The caller must start
// a new sidecar process at once, because application I/O is blocked meanwhile.
var ErrRestart = errors.New("the pod has taken over or remounted a volume, so the sidecar must restart")

// takeoverInterval is how often a sidecar checks whether it must take over a claim from another pod.
const takeoverInterval = 250 * time.Millisecond

// addClaims gets the pod's claims from the node plugin, and adds those that this sidecar must serve
// to c.Volumes. It also marks the volumes that the plugin has given a remote mount.
func (c *Config) addClaims(ctx context.Context) error {
	mayBeRemote := func(v spec.Volume) bool { return v.MayBeRemote }
	if !c.Claims && (c.Mode != ModeNode || !slices.ContainsFunc(c.Volumes, mayBeRemote)) {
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
		case c.StandIn != nil && !slices.Contains(c.StandIn, v.Name):
		case claim.Guest:
			c.Logger.Info("another pod's sidecar serves the claim, standing by", "claim", claim.Name)
			c.guestOf = append(c.guestOf, pod.Names[v.Name])
		default:
			c.Volumes = append(c.Volumes, v)
		}
	}
	for i := range c.Volumes {
		c.Volumes[i].Remote = slices.Contains(pod.Remote, c.Volumes[i].Name)
	}
	return nil
}

// awaitTakeover returns ErrRestart once the pod owns a volume for which the sidecar stands by. It
// returns nil when ctx is canceled.
func (s *sidecar) awaitTakeover(ctx context.Context) error {
	plugin := s.cfg.plugin()
	plugin.Waiting = nil
	for backoff.Sleep(ctx, takeoverInterval) {
		pod, _ := plugin.Pod(ctx) // retries while the plugin is unavailable
		for _, was := range s.cfg.claims {
			owned := func(now podsocket.Claim) bool { return now.Name == was.Name && !now.Guest }
			if was.Guest && slices.ContainsFunc(pod.Claims, owned) {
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
