package dev

import (
	"context"
	"fmt"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/internal/backoff"
	transition "github.com/remora-storage/remora/volume"
)

// The number of replicas of an existing volume changes as follows:
//
//   - To add replicas, one update of the Volume object sets the new count and nodes. Empty nodes
//     are added if there are too few. The processes on those nodes create replicas, which are
//     rebuilt and become voters one at a time. A single-replica volume grows the same way, while it
//     is in use.
//   - To remove replicas, the ones to keep are chosen first: the owner's, and others that are in
//     sync. The rest leave in a single membership change.
//
// A volume that has ever had several replicas stays a Raft group even with one replica left,
// because that replica must remember its votes.

// Resized describes a requested change of a volume's replica count.
type Resized struct {
	Volume   string   `json:"volume"`
	Replicas int      `json:"replicas"`
	Before   int      `json:"before"`
	Nodes    []string `json:"nodes"`
}

func (s *supervisor) resize(ctx context.Context, volume string, n int) (Resized, error) {
	s.failing.Lock()
	defer s.failing.Unlock()
	o, err := s.volume(ctx, volume)
	if err != nil {
		return Resized{}, err
	}
	r := Resized{Volume: volume, Replicas: n, Before: o.DesiredReplicas()}
	if n != 1 && n != 3 && n != 5 {
		return r, fmt.Errorf("%d replicas: allowed: 1, 3, 5: an even count tolerates no more failures than one replica fewer", n)
	}
	if o.Witness != "" {
		return r, fmt.Errorf("volume %s has two replicas and a witness, which cannot be changed; create a volume "+
			"of class replicated and copy the files to it", volume)
	}
	if err := transition.CheckResize(&o); err != nil {
		return r, fmt.Errorf("volume %s: %w; nothing was changed", volume, err)
	}
	if n == r.Before {
		return r, fmt.Errorf("volume %s has %d replicas already; nothing was changed", volume, n)
	}
	if err := s.ensureNodes(n); err != nil {
		return r, err
	}
	resized, err := s.awaitResize(ctx, &o, n)
	if err != nil {
		return r, err
	}
	r.Nodes = resized.Nodes
	s.cfg.Log.Info("changing the number of replicas", "volume", volume, "replicas", n, "before", r.Before, "nodes", r.Nodes)
	s.triggerReconcile()
	return r, nil
}

// ensureNodes adds empty nodes until there are at least n.
func (s *supervisor) ensureNodes(n int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.placed.Nodes) >= n {
		return nil
	}
	s.placed.grow(n)
	return s.placed.save(s.layout.placement())
}

// awaitResize runs the controller's rules until they change the number of replicas to n. To remove
// replicas, they wait until those that stay are in sync.
func (s *supervisor) awaitResize(ctx context.Context, o *v1alpha1.Volume, n int) (v1alpha1.Volume, error) {
	for end := time.Now().Add(responseTimeout); ; {
		now, err := authority.Modify(ctx, s.volumeStore(o.Namespace), o.Name, func(now *v1alpha1.Volume) error {
			c := s.view(ctx, s.hosted(ctx), *now)
			c.subjects[0].Spec.Replicas = n
			_, err := c.change(now, 0)
			return err
		})
		if err != nil || now.DesiredReplicas() == n {
			return now, err
		}
		if time.Now().After(end) || !backoff.Sleep(ctx, 50*time.Millisecond) {
			return now, fmt.Errorf("volume %s: the replicas that stay must be in-sync voters (%s); "+
				"check `remora status`, wait and retry", o.Name, transition.Describe(&now))
		}
	}
}
