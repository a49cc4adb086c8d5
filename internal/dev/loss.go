package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/sidecar/status"
	transition "github.com/remora-storage/remora/volume"
)

// Loss describes a volume that was recovered from one surviving replica.
type Loss struct {
	Volume   string `json:"volume"`
	Survivor string `json:"survivor"` // ID of the surviving replica
	Node     string `json:"node"`
	Applied  uint64 `json:"applied"` // last log index that the survivor has applied
}

// acceptLoss recovers a volume that has lost the majority of its disks from one surviving replica.
// Acknowledged writes that no surviving replica has are lost.
func (s *supervisor) acceptLoss(ctx context.Context, volume string) (Loss, error) {
	s.failing.Lock()
	defer s.failing.Unlock()
	o, err := s.volume(ctx, volume)
	if err != nil {
		return Loss{}, err
	}
	lost := o.MajorityLost()
	if !lost && !s.awaitStuck(ctx, &o) {
		return Loss{}, fmt.Errorf("volume %s has not lost the majority of its disks (%s), so there is no loss to "+
			"accept; nothing was changed", volume, transition.Describe(&o))
	}
	best, loss, err := s.awaitSurvivor(ctx, &o)
	if err != nil {
		return Loss{}, err
	}
	_, err = authority.Modify(ctx, s.volumeStore(o.Namespace), o.Name, func(o *v1alpha1.Volume) error {
		m := o.Member(best)
		if m == nil || lost && !o.MajorityLost() {
			return fmt.Errorf("volume %s was modified concurrently; check `remora status` and retry", volume)
		}
		transition.AcceptLoss(o, *m)
		return nil
	})
	if err != nil {
		return Loss{}, err
	}
	s.cfg.Log.Warn("data loss accepted; the volume continues from one surviving replica",
		"volume", volume, "replica", best, "node", loss.Node)
	return loss, s.reopen(ctx, &o, loss.Node)
}

// responseTimeout is how long to wait for replicas to respond, since they may still be starting.
const responseTimeout = 15 * time.Second

// awaitStuck reports whether a volume stays without quorum for responseTimeout although its Volume
// object lists enough live disks. That happens if a lost replica became a voter before the object
// recorded it, as during a membership change. The result is false as soon as any replica knows a
// leader or fails to respond.
func (s *supervisor) awaitStuck(ctx context.Context, o *v1alpha1.Volume) bool {
	for end := time.Now().Add(responseTimeout); ctx.Err() == nil; {
		if !stuck(o, s.hosted(ctx)) {
			return false
		}
		if time.Now().After(end) {
			return true
		}
		select {
		case <-ctx.Done():
		case <-time.After(200 * time.Millisecond):
		}
	}
	return false
}

// stuck reports whether all surviving replicas of a volume respond and none of them knows a leader.
func stuck(o *v1alpha1.Volume, hosted map[string]status.Hosted) bool {
	if o.Phase != v1alpha1.VolumeReady || !o.UsesReplicaGroup() {
		return false
	}
	for i := range o.Members {
		m := &o.Members[i]
		if m.Lost {
			continue
		}
		if h, ok := hosted[m.Replica]; !ok || h.Error != "" || h.Leader != "" {
			return false
		}
	}
	return len(o.Members) > 0
}

func (s *supervisor) awaitSurvivor(ctx context.Context, o *v1alpha1.Volume) (best string, loss Loss, err error) {
	for end := time.Now().Add(responseTimeout); ; {
		if best, loss, err = s.survivor(ctx, o); err == nil || errors.Is(err, errNothingLeft) || time.Now().After(end) {
			return best, loss, err
		}
		select {
		case <-ctx.Done():
			return best, loss, err
		case <-time.After(50 * time.Millisecond):
		}
	}
}

var errNothingLeft = errors.New("no surviving replica to recover from")

// survivor chooses the surviving replica with the most up-to-date log. All candidates must respond.
func (s *supervisor) survivor(ctx context.Context, o *v1alpha1.Volume) (best string, loss Loss, err error) {
	return survivorOf(o, s.hosted(ctx))
}

// survivorOf implements survivor for the given replica statuses.
func survivorOf(o *v1alpha1.Volume, hosted map[string]status.Hosted) (best string, loss Loss, err error) {
	var nodes []string
	for i := range o.Members {
		m := &o.Members[i]
		h, ok := hosted[m.Replica]
		if m.Lost || m.Witness || !m.Votes() && !h.Complete {
			continue
		}
		if !ok || h.Error != "" {
			return "", loss, fmt.Errorf("replica %s on node %s is not responding and may have the newest data; "+
				"fix that first (%s)", m.Replica, m.Node, cmp.Or(h.Error, "no process serves it"))
		}
		nodes = append(nodes, m.Node)
	}
	if len(nodes) == 0 {
		return "", loss, fmt.Errorf("every disk of volume %s is lost (%s): %w", o.Name, transition.Describe(o), errNothingLeft)
	}
	c := newClusterView(nodes, hosted, *o)
	m, err := c.Survivor(c.subjects[0])
	return m.Replica, Loss{Volume: o.Name, Survivor: m.Replica, Node: m.Node, Applied: hosted[m.Replica].Applied}, err
}

// reopen restarts the processes that must reload the volume after an accepted loss: those on the
// survivor's node, and the volume's pod.
func (s *supervisor) reopen(ctx context.Context, o *v1alpha1.Volume, node string) error {
	for _, k := range s.keepers.list() {
		if k.at == (place{node, o.Namespace}) {
			if _, err := k.restart(ctx, ""); err != nil {
				return err
			}
		}
	}
	var errs []error
	for _, p := range s.pods() {
		want := p.wanted()
		owns := slices.ContainsFunc(volumeNames(want), func(name string) bool { return name == o.Name })
		if want.namespace == o.Namespace && p.instance() != nil && (owns || want.node == node) {
			errs = append(errs, p.replace(ctx))
		}
	}
	return errors.Join(errs...)
}

func volumeNames(p *podSpec) (names []string) {
	for _, v := range p.spec.Volumes {
		names = append(names, p.object(v.Name))
	}
	return names
}

// volume returns the Volume object with the given title.
func (s *supervisor) volume(ctx context.Context, volumeTitle string) (v1alpha1.Volume, error) {
	var known []string
	for _, o := range s.objects(ctx) {
		if title(o.Namespace, o.Name) == volumeTitle {
			return o, nil
		}
		known = append(known, title(o.Namespace, o.Name))
	}
	return v1alpha1.Volume{}, fmt.Errorf("%w %q; there are: %s", errUnknownVolume, volumeTitle, strings.Join(known, ", "))
}

var errUnknownVolume = errors.New("unknown volume")
