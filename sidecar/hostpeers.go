package sidecar

import (
	"context"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/sidecar/authority"
	transition "github.com/remora-storage/remora/volume"
)

// network returns what carries frames, and begins to listen when it is needed for the first time.
func (h *host) network() (network, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.net != nil {
		return h.net, nil
	}
	if h.listen == nil {
		return nil, errors.New("this sidecar has no certificate (--identity) and cannot talk to the volume's other replicas")
	}
	var err error
	h.net, err = h.listen(h)
	return h.net, err
}

// authorize says whether a peer may speak as replica from of a group to our replica to. The object decides: the peer's certificate names
// the volume, and the peer is who serves that member. An object that says otherwise is read again first, since it may have changed.
func (h *host) authorize(p identity.Identity, group, from, to uint64) error {
	if p.Tenant != h.cfg.Namespace {
		return fmt.Errorf("tenant %q has no business with tenant %q", p.Tenant, h.cfg.Namespace)
	}
	err := h.allowed(p, diskdir.ID(group), diskdir.ID(from), diskdir.ID(to))
	if err == nil || h.cluster != nil { // which is told of every change
		return err
	}
	h.mu.Lock()
	name, known := h.groups[diskdir.ID(group)]
	h.mu.Unlock()
	if !known {
		h.look()
		return err
	}
	o, getErr := h.auth.Get(h.ctx, name)
	if getErr != nil {
		return err
	}
	h.learn(o)
	return h.allowed(p, diskdir.ID(group), diskdir.ID(from), diskdir.ID(to))
}

func (h *host) allowed(p identity.Identity, group, from, to diskdir.ID) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	name, ok := h.groups[group]
	if !ok {
		return fmt.Errorf("group %s is of no volume of tenant %s", group, h.cfg.Namespace)
	}
	if !p.Keeper && !p.Has(name) {
		return fmt.Errorf("the certificate of %s/%s does not name volume %s", p.Tenant, p.Pod, name)
	}
	switch m, known := h.byID[name][from]; {
	case !known:
		return fmt.Errorf("replica %s is not a member of volume %s", from, name)
	case m.Lost:
		return fmt.Errorf("replica %s of volume %s was given up as lost", from, name)
	case h.cluster != nil:
		o := h.objects[name]
		if err := vouched(p, &o, &m); err != nil {
			return err
		}
	case m.Pod != p.Pod:
		return fmt.Errorf("replica %s of volume %s is served by %q, not by %q", from, name, m.Pod, p.Pod)
	}
	if _, known := h.byID[name][to]; !known {
		return fmt.Errorf("replica %s is not a member of volume %s", to, name)
	}
	return nil
}

// members are a volume's, as known now. While a survivor goes on alone there is nobody else.
func (h *host) members(volume string) []v1alpha1.Member {
	o, ok := h.object(volume)
	if !ok {
		return nil
	}
	if m := o.Member(o.Survivor); m != nil {
		return []v1alpha1.Member{*m}
	}
	return o.Members
}

// changed writes into the object what the leader's log says about the members, unless it knows that.
func (h *host) changed(ctx context.Context, volume string, index uint64, voters, learners []uint64) error {
	ctx, cancel := context.WithTimeout(ctx, tendPatience)
	defer cancel()
	_, err := h.modify(ctx, volume, func(o *v1alpha1.Volume) error {
		if !transition.Announce(o, index, names(voters), names(learners)) {
			return authority.ErrUnchanged
		}
		return nil
	})
	return err
}

func names(ids []uint64) []string {
	var list []string
	for _, id := range ids {
		list = append(list, diskdir.ID(id).String())
	}
	return list
}
