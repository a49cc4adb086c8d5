package dev

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/sidecar/status"
	transition "github.com/remora-storage/remora/volume"
)

// Decision is what the controller's rules decided about a pod on a failed node. In a cluster, it
// would be an event.
type Decision struct {
	Pod     string `json:"pod"`
	Reason  string `json:"reason"`
	Message string `json:"message"`
	// Forced means that the rules refused the failover. Dev mode moves the pod anyway, as an
	// administrator can, because its node has been replaced.
	Forced bool `json:"forced"`
}

// quorumWait is how long a failover waits for the surviving replicas to be in sync.
const quorumWait = 2 * time.Second

// awaitFailover runs the rules until they fail a pod over, or until the deadline.
func (s *supervisor) awaitFailover(ctx context.Context, p *podSpec, deadline time.Time) Decision {
	for {
		own := slices.DeleteFunc(s.objects(ctx), func(o v1alpha1.Volume) bool {
			return o.Namespace != p.namespace || !slices.Contains(volumeNames(p), o.Name)
		})
		a := s.view(ctx, s.hosted(ctx), own...).failover(p)
		if a.Verb == rules.ForceDelete || time.Now().After(deadline) || !backoff.Sleep(ctx, 20*time.Millisecond) {
			s.cfg.Log.Info("failover decided", "pod", p.title, "reason", a.Reason)
			why, _, _ := strings.Cut(a.Message, ". ") // the remaining sentences are advice for a cluster
			return Decision{Pod: p.title, Reason: a.Reason, Message: why, Forced: a.Verb != rules.ForceDelete}
		}
	}
}

// recordNodeFailure records in the Volume objects whether the disks of a failed node are lost, and
// that its pods will run on the node by.
func (s *supervisor) recordNodeFailure(ctx context.Context, node, by string, keep bool) (err error) {
	for _, o := range s.objects(ctx) {
		if !transition.HasMember(&o, node) && o.OwnerNode != node {
			continue
		}
		_, failed := authority.Modify(ctx, s.volumeStore(o.Namespace), o.Name, func(o *v1alpha1.Volume) error {
			if transition.SetLost(o, node, !keep); o.KeeperOwned() {
				return nil // another replica takes over
			} else if o.OwnerNode == node && o.DesiredReplicas() > 1 {
				transition.BringTo(o, by, func(other string) bool { return other == node }) // as the node plugin does
			} else if o.OwnerNode == node {
				o.OwnerNode = by
			}
			return nil
		})
		err = errors.Join(err, failed)
	}
	return err
}

// awaitedNodes returns the failed nodes whose --replace-after has not expired.
func (s *supervisor) awaitedNodes() (nodes []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.placed.Faults {
		if time.Now().Before(f.Due) {
			nodes = append(nodes, f.Node)
		}
	}
	return nodes
}

// replaceLost lets the rules replace the replicas of failed nodes.
func (s *supervisor) replaceLost(ctx context.Context) {
	present := append(s.nodes(), s.awaitedNodes()...)
	hosted := sync.OnceValue(func() map[string]status.Hosted { return s.hosted(ctx) })
	for _, o := range s.objects(ctx) {
		if o.MajorityLost() || !slices.ContainsFunc(o.Nodes, func(node string) bool { return !slices.Contains(present, node) }) {
			continue
		}
		var event rules.Event
		_, err := authority.Modify(ctx, s.volumeStore(o.Namespace), o.Name, func(o *v1alpha1.Volume) (err error) {
			c := s.view(ctx, hosted(), *o)
			for _, p := range s.pods() {
				c.addPod(p.wanted())
			}
			event, err = c.change(o, policyHorizon)
			return err
		})
		if err != nil {
			s.cfg.Log.Error("cannot replace the replica of a failed node", "volume", o.Name, "err", err)
		} else if event.Reason != "" {
			s.cfg.Log.Info("replacing the replicas of a failed node", "volume", o.Name, "reason", event.Reason, "why", event.Message)
		}
	}
}
