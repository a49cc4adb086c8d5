package replicas

import (
	"cmp"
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
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/cluster/node/internal/certificates"
	"github.com/remora-storage/remora/internal/cluster/node/internal/reports"
	"github.com/remora-storage/remora/internal/cluster/node/internal/secrets"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/internal/cluster/node/ledger"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume"
)

// Handler serves the requests of one process: a pod's sidecar, or a tenant's keeper. It implements
// podsocket.ReplicaHandler.
type Handler struct {
	s           *Service
	self        identity.Identity
	pod         *Pod // nil for a keeper
	about       func(context.Context) (podsocket.Pod, error)
	certificate certificates.Cache
	process     *reports.Process
}

// PodHandler returns the handler for a pod's sidecar. about supplies the result of Handler.Pod.
func (s *Service) PodHandler(p Pod, about func(context.Context) (podsocket.Pod, error)) *Handler {
	volumes := slices.AppendSeq(slices.Clone(p.Shared), maps.Keys(p.Volumes))
	slices.Sort(volumes)
	return &Handler{s: s, pod: &p, about: about, process: &reports.Process{Tenant: p.Namespace, Pod: p.UID},
		self: identity.Identity{Tenant: p.Namespace, Pod: p.Name, Volumes: volumes}}
}

// keeperHandler returns the handler for one of the keeper's processes.
func (s *Service) keeperHandler(k podsocket.Keeper) *Handler {
	if k.Tenant == "" {
		s.contacts.SetKeeper(k.Address)
		wake(s.republish)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keepers[k.Tenant] == nil {
		s.keepers[k.Tenant] = &Handler{s: s, self: identity.Identity{Tenant: k.Tenant, Pod: "keeper", Keeper: true},
			process: &reports.Process{Tenant: k.Tenant, Keeper: true},
			about: func(context.Context) (podsocket.Pod, error) {
				return podsocket.Pod{KeepFree: s.cfg.KeepFree()}, nil
			}}
	}
	return s.keepers[k.Tenant]
}

// podUID returns the UID of the process's pod, or "" for a keeper.
func (h *Handler) podUID() string {
	if h.pod == nil {
		return ""
	}
	return h.pod.UID
}

// Pod returns the information that the process needs at startup.
func (h *Handler) Pod(ctx context.Context) (podsocket.Pod, error) { return h.about(ctx) }

// names returns the names of the volumes that are assigned to the process.
func (h *Handler) names() []string {
	if h.pod != nil {
		return slices.DeleteFunc(slices.Collect(maps.Keys(h.pod.Volumes)), func(name string) bool { return h.s.isRemote(h.pod, name) })
	}
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	return h.s.kept[h.self.Tenant]
}

// read returns the record of a volume that the process serves, and the role in which the process
// may update it.
func (h *Handler) read(ctx context.Context, name string) (r ledger.Record, by volume.Server, err error) {
	if !slices.Contains(h.names(), name) {
		return r, by, fmt.Errorf("%w: Volume %q is not assigned to this process", podsocket.ErrRefused, name)
	}
	switch r, err = h.s.ledger.Read(ctx, h.self.Tenant, name); {
	case errors.Is(err, kube.ErrNotFound):
		return r, by, fmt.Errorf("%w: Volume %s was deleted, or is no longer on this node", podsocket.ErrRefused, name)
	case err != nil:
		return r, by, err
	case h.pod == nil:
		by, _ = volume.KeeperOn(r.Object, h.s.cfg.Node, h.s.diskOf(r))
		return r, by, nil
	case r.Object.Status.OwnerUID != h.pod.UID:
		return r, by, fmt.Errorf("%w: Volume %s now belongs to pod %s (%s)",
			podsocket.ErrRefused, name, r.Object.Status.OwnerPod, r.Object.Status.OwnerUID)
	}
	given := h.pod.Volumes[name]
	return r, volume.Server{Node: h.s.cfg.Node, Disk: given.Disk, Owner: true, Size: given.Size, Files: given.Files}, nil
}

// Get reads a Volume.
func (h *Handler) Get(ctx context.Context, name string) (v1alpha1.Volume, error) {
	r, by, err := h.read(ctx, name)
	if err != nil {
		return v1alpha1.Volume{}, err
	}
	return r.Volume(by.Owner), nil
}

// Update changes a Volume, if the process is permitted to make that change.
func (h *Handler) Update(ctx context.Context, now v1alpha1.Volume) (v1alpha1.Volume, error) {
	r, by, err := h.read(ctx, now.Name)
	if err != nil {
		return now, err
	}
	if h.pod == nil {
		by.Disk = cmp.Or(h.s.nextDiskOfKeeper(r), by.Disk)
	} else if declined := h.pod.Volumes[now.Name].DeclinedSize; declined != 0 && now.Size == declined {
		now.Size = r.Object.Spec.Size // the sidecar takes the declined size from its arguments
	}
	return h.s.ledger.Update(ctx, r, now, by)
}

// Key returns a volume's encryption key. A node that hosts only the volume's witness is refused.
func (h *Handler) Key(ctx context.Context, name string) ([]byte, error) {
	if strings.HasPrefix(name, parkedPrefix) {
		return h.parkedKey(ctx, name)
	}
	r, by, err := h.read(ctx, name)
	if err != nil {
		return nil, err
	}
	if h.pod == nil {
		by.Owner = by.Owner && volume.MayOwn(new(r.Object.Volume()), by.Node)
	}
	dataHere := func(m v1alpha1.Member) bool { return m.Node == by.Node && !m.Witness }
	if !by.MayChooseKey() && !slices.ContainsFunc(r.Object.Status.Members, dataHere) {
		return nil, fmt.Errorf("%w: Volume %s has no data replica on this node", podsocket.ErrRefused, name)
	}
	key, err := h.s.cfg.Key(ctx, r.Object.Volume(), by.MayChooseKey())
	if errors.Is(err, kube.ErrNotFound) && !r.Gone {
		if restoring := h.s.ensureKey(ctx, r); restoring == nil {
			key, err = h.s.cfg.Key(ctx, r.Object.Volume(), false)
		} else if !errors.Is(restoring, kube.ErrNotFound) {
			err = restoring
		}
	}
	if (errors.Is(err, volumekey.ErrService) || errors.Is(err, secrets.ErrNotDelivered)) && ctx.Err() == nil {
		e := kube.Event{Namespace: r.Object.Namespace, Pod: name, UID: string(r.Object.UID), Volume: true, Warning: true,
			Reason: "KeyUnavailable", Message: fmt.Sprintf("node %s is waiting for the key of Volume %s: %v", h.s.cfg.Node, name, err)}
		if h.pod != nil {
			e.Pod, e.UID, e.Volume = h.pod.Name, h.pod.UID, false
		}
		h.s.cfg.Event(e)
	}
	return key, err
}

// longestWatch limits one Watch call, because the calling process may have exited.
const longestWatch = time.Minute

// Watch returns the process's view as soon as its version differs from the given one, or after
// longestWatch.
func (h *Handler) Watch(ctx context.Context, version string) (podsocket.View, error) {
	limit := time.After(longestWatch)
	for {
		h.s.mu.Lock()
		changed := h.s.changed
		h.s.mu.Unlock()
		view, err := h.view(ctx)
		if err != nil {
			return view, err
		}
		text, err := json.Marshal(view)
		view.Version = fmt.Sprintf("%x", sha256.Sum256(text))
		if err != nil || view.Version != version {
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

func (h *Handler) view(ctx context.Context) (view podsocket.View, err error) {
	s := h.s
	nodes := s.contacts.All()
	s.mu.Lock()
	kept, apiServers := s.kept, s.apiServers
	s.mu.Unlock()
	if h.self.Tenant == "" {
		return podsocket.View{Tenants: slices.Sorted(maps.Keys(kept)), Disks: s.usableDisks()}, nil
	}
	view.Keepers, view.APIServers = map[string]string{}, apiServers
	for _, name := range slices.Sorted(slices.Values(h.names())) {
		r, by, err := h.read(ctx, name)
		if errors.Is(err, podsocket.ErrRefused) {
			continue
		}
		if err != nil {
			return view, err
		}
		v := r.Volume(by.Owner)
		share := s.shares.Share(v.Namespace, by.Disk)
		view.Volumes = append(view.Volumes, podsocket.Assigned{Volume: v, Disk: by.Disk,
			Verify: r.Object.Annotations[v1alpha1.AnnotationVerify], RebuildRate: r.Object.Spec.RebuildRate,
			Cold: r.Object.Status.Cold, Limits: r.Object.Status.Limits, Share: share.Rate, Smooth: share.Smooth,
			BucketScrub: r.Object.Status.BucketScrub, Zones: r.Object.Status.Zones,
			DiskFailed: h.pod != nil && s.onFailedDisk(by.Disk), Site: volume.ActivityOf(r.Object).Site})
		assigned := &view.Volumes[len(view.Volumes)-1]
		if h.pod == nil {
			_, assigned.CloneOf = volume.KeeperOn(r.Object, by.Node, by.Disk)
			assigned.NextDisk = s.nextDiskOfKeeper(r)
		}
		if assigned.NextDisk != "" { // the two replicas communicate like those on different nodes
			view.Keepers[s.cfg.Node] = nodes[s.cfg.Node].Keeper
		}
		for _, node := range volume.Concerned(r.Object) {
			if node != s.cfg.Node && (volume.HasMember(&v, node) || slices.Contains(v.Nodes, node)) {
				view.Keepers[node] = nodes[node].Keeper
			}
		}
		for _, c := range v.Clients { // the keeper trusts their nodes, and reports their silence
			view.Keepers[c.Node] = nodes[c.Node].Keeper
		}
	}
	h.addOwners(&view)
	for _, node := range slices.Sorted(maps.Keys(view.Keepers)) {
		view.Roots += nodes[node].Authority
	}
	h.addOthers(&view)
	s.addSpaceLimits(&view)
	view.BackgroundRate = s.shares.BackgroundRate(h.process)
	view.DiskFormat = diskdir.NewestFormat
	view.MountLost = h.pod != nil && s.cfg.LostDevices != nil && slices.Contains(s.cfg.LostDevices(), h.pod.UID)
	view.Requests = s.mailbox.For(h.podUID(), view.Volumes)
	view.Certificate, err = h.certificate.Get(s.ca, h.self)
	return view, err
}
