package dev

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/authority"
	"github.com/remora-storage/remora/sidecar/status"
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
	var nodes []string
	var inSync func(replica string) bool
	if n > r.Before {
		nodes, err = s.moreNodes(ctx, &o, n)
	} else {
		inSync, err = s.awaitInSync(ctx, &o, n)
	}
	if err != nil {
		return r, err
	}
	resized, err := authority.Modify(ctx, s.volumeStore(o.Namespace), o.Name, func(now *v1alpha1.Volume) error {
		if err := transition.CheckResize(now); err != nil {
			return err
		}
		if now.DesiredReplicas() != r.Before || !slices.Equal(now.Nodes, o.Nodes) {
			return fmt.Errorf("volume %s was modified concurrently; check `remora status` and retry", volume)
		}
		if n < r.Before {
			return transition.Shrink(now, n, inSync)
		}
		transition.Grow(now, nodes[len(transition.Nodes(now)):])
		return nil
	})
	if err != nil {
		return r, err
	}
	r.Nodes = resized.Nodes
	s.cfg.Log.Info("changing the number of replicas", "volume", volume, "replicas", n, "before", r.Before, "nodes", r.Nodes)
	s.triggerReconcile()
	return r, nil
}

// moreNodes returns the nodes for n replicas: the volume's current nodes, followed by the nodes
// with the fewest replicas.
func (s *supervisor) moreNodes(ctx context.Context, o *v1alpha1.Volume, n int) ([]string, error) {
	if err := transition.CheckResize(o); err != nil {
		return nil, fmt.Errorf("volume %s: %w", o.Name, err)
	}
	if err := s.ensureNodes(n); err != nil {
		return nil, err
	}
	have := transition.Nodes(o)
	all, err := s.choose(ctx, have[0], len(s.nodes()))
	if err != nil {
		return nil, err
	}
	for _, node := range all {
		if len(have) < n && !slices.Contains(have, node) {
			have = append(have, node)
		}
	}
	if len(have) < n {
		return nil, fmt.Errorf("%d replicas need %d working nodes, but there are only %v", n, n, s.nodes())
	}
	return have, nil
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

// awaitInSync waits until enough replicas are in sync for the volume to shrink to n. The returned
// function reports whether a replica is in sync.
func (s *supervisor) awaitInSync(ctx context.Context, o *v1alpha1.Volume, n int) (func(string) bool, error) {
	for end := time.Now().Add(responseTimeout); ; {
		hosted := s.hosted(ctx)
		inSync := func(replica string) bool { return hosted[replica].State == status.InSync }
		err := transition.Shrink(new(o.Clone()), n, inSync)
		if err == nil {
			return inSync, nil
		}
		if time.Now().After(end) || ctx.Err() != nil {
			return nil, fmt.Errorf("volume %s: %w; wait and retry; nothing was changed", o.Name, err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}
