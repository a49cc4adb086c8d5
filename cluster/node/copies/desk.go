package copies

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/node/kube"
	"github.com/remora-storage/remora/cluster/node/ledger"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/sidecar/authority"
	"github.com/remora-storage/remora/volume"
)

// Desk answers one process: a pod's sidecar, or a tenant's keeper. It implements authority.GroupDesk.
type Desk struct {
	s           *Service
	self        identity.Identity
	pod         *Pod // nil: a keeper
	about       func(context.Context) (authority.Pod, error)
	certificate certificate
}

// PodDesk is the desk of a pod's sidecar. about answers its first question.
func (s *Service) PodDesk(p Pod, about func(context.Context) (authority.Pod, error)) *Desk {
	return &Desk{s: s, pod: &p, about: about,
		self: identity.Identity{Tenant: p.Namespace, Pod: p.Name, Volumes: slices.Sorted(maps.Keys(p.Volumes))}}
}

// Pod says what the process must know first.
func (d *Desk) Pod(ctx context.Context) (authority.Pod, error) { return d.about(ctx) }

// names are those of the volumes that it was given.
func (d *Desk) names() []string {
	if d.pod != nil {
		return d.self.Volumes
	}
	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	return d.s.kept[d.self.Tenant]
}

// read returns a volume that the process serves, and with which rights.
func (d *Desk) read(ctx context.Context, name string) (r ledger.Record, by volume.Server, err error) {
	if !slices.Contains(d.names(), name) {
		return r, by, fmt.Errorf("%w: Volume %q is not assigned to this process", authority.ErrRefused, name)
	}
	switch r, err = d.s.ledger.Read(ctx, d.self.Tenant, name); {
	case errors.Is(err, kube.ErrNotFound):
		return r, by, fmt.Errorf("%w: Volume %s was deleted, or is no longer on this node", authority.ErrRefused, name)
	case err != nil:
		return r, by, err
	case d.pod == nil:
		return r, volume.Server{Node: d.s.cfg.Node, Disk: d.s.diskOf(r)}, nil
	case r.Object.Status.OwnerUID != d.pod.UID:
		return r, by, fmt.Errorf("%w: Volume %s now belongs to pod %s (%s)",
			authority.ErrRefused, name, r.Object.Status.OwnerPod, r.Object.Status.OwnerUID)
	}
	given := d.pod.Volumes[name]
	return r, volume.Server{Node: d.s.cfg.Node, Disk: given.Disk, Owner: true, Size: given.Size}, nil
}

// Get reads a Volume.
func (d *Desk) Get(ctx context.Context, name string) (v1alpha1.Volume, error) {
	r, by, err := d.read(ctx, name)
	if err != nil {
		return v1alpha1.Volume{}, err
	}
	return r.Volume(by.Owner), nil
}

// Update changes a Volume, if the change is one that such a process makes.
func (d *Desk) Update(ctx context.Context, now v1alpha1.Volume) (v1alpha1.Volume, error) {
	r, by, err := d.read(ctx, now.Name)
	if err != nil {
		return now, err
	}
	return d.s.ledger.Update(ctx, r, now, by)
}

// Key returns a volume's key. A node that has its witness alone gets none.
func (d *Desk) Key(ctx context.Context, name string) ([]byte, error) {
	if strings.HasPrefix(name, parkedPrefix) {
		return d.parkedKey(ctx, name)
	}
	r, by, err := d.read(ctx, name)
	if err != nil {
		return nil, err
	}
	copyHere := func(m v1alpha1.Member) bool { return m.Node == by.Node && !m.Witness }
	if !by.Owner && !slices.ContainsFunc(r.Object.Status.Members, copyHere) {
		return nil, fmt.Errorf("%w: Volume %s has no data replica on this node", authority.ErrRefused, name)
	}
	return d.s.cfg.Key(ctx, r.Object.Volume(), by.Owner)
}

// longestWatch ends the wait for a process that may be gone.
const longestWatch = time.Minute

// Watch returns when the view has another version, or after a while.
func (d *Desk) Watch(ctx context.Context, version string) (authority.View, error) {
	limit := time.After(longestWatch)
	for {
		d.s.mu.Lock()
		changed := d.s.changed
		d.s.mu.Unlock()
		view, err := d.view(ctx)
		if err != nil {
			return view, err
		}
		text, err := json.Marshal(view)
		if view.Version = fmt.Sprintf("%x", sha256.Sum256(text)); err != nil || view.Version != version {
			return view, err
		}
		select {
		case <-ctx.Done():
			return view, ctx.Err()
		case <-limit:
			return view, nil
		case <-changed:
		}
	}
}

func (d *Desk) view(ctx context.Context) (view authority.View, err error) {
	s := d.s
	s.mu.Lock()
	contacts, kept := s.contacts, s.kept
	s.mu.Unlock()
	if d.self.Tenant == "" {
		return authority.View{Tenants: slices.Sorted(maps.Keys(kept))}, nil
	}
	view.Keepers = map[string]string{}
	for _, name := range slices.Sorted(slices.Values(d.names())) {
		r, by, err := d.read(ctx, name)
		if errors.Is(err, authority.ErrRefused) {
			continue
		}
		if err != nil {
			return view, err
		}
		v := r.Volume(by.Owner)
		view.Volumes = append(view.Volumes, authority.Assigned{Volume: v, Disk: by.Disk,
			Verify: r.Object.Annotations[v1alpha1.AnnotationVerify], RebuildRate: r.Object.Spec.RebuildRate})
		for _, node := range volume.Concerned(r.Object) {
			if node != s.cfg.Node && (volume.HasMember(&v, node) || slices.Contains(v.Nodes, node)) {
				view.Keepers[node] = contacts[node].Keeper
			}
		}
	}
	for _, node := range slices.Sorted(maps.Keys(view.Keepers)) {
		view.Roots += contacts[node].Authority
	}
	d.addOthers(&view)
	view.Requests = d.requests()
	view.Certificate, err = d.certificate.get(s.ca, d.self)
	return view, err
}
