package node

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume"
)

// podAPI handles the requests of one pod's sidecar directly against the API server. With
// replication enabled, package replicas handles them instead. Anyone who can exec into the sidecar
// container can send any request, so every request is checked against the pod's admission.
type podAPI struct {
	n *node
	p *pod
}

func refused(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{podsocket.ErrRefused}, args...)...)
}

func knownOp(op string) string {
	switch podsocket.Op(op) {
	case podsocket.OpNames, podsocket.OpGet, podsocket.OpUpdate, podsocket.OpKey, podsocket.OpWatch, podsocket.OpReport,
		podsocket.OpRelay, podsocket.OpSourceKey, podsocket.OpSourceVolume, podsocket.OpRestored, podsocket.OpRespond,
		podsocket.OpContinue:
		return op
	}
	return "other"
}

// mayReachAPIServer reports whether an operation can cause a request to the API server although the
// node has a ledger.
func mayReachAPIServer(op podsocket.Op) bool {
	return op == podsocket.OpUpdate || op == podsocket.OpKey || op == podsocket.OpSourceKey || op == podsocket.OpRestored ||
		op == podsocket.OpSourceVolume || op == podsocket.OpContinue
}

// Pod returns the information that the sidecar needs at startup.
func (d *podAPI) Pod(context.Context) (podsocket.Pod, error) {
	a := d.p.admission.Load()
	if a == nil {
		return podsocket.Pod{}, refused("this pod has no volumes")
	}
	names := map[string]string{}
	p := podsocket.Pod{Names: names, KeepFree: d.n.space.keepFree(), Workflow: d.p.workflow()}
	for _, v := range a.Volumes {
		if names[v.Volume] = v.Name; v.Claim.PV != "" {
			p.Claims = append(p.Claims, v.Claim.Claim)
		}
		if d.n.isRemote(d.p.id, v) {
			p.Remote = append(p.Remote, v.Volume)
		}
	}
	for _, l := range d.n.limitations() {
		p.Lacks = append(p.Lacks, l.text)
	}
	return p, nil
}

// read returns one of the pod's Volumes. It fails if the pod no longer owns the Volume.
func (d *podAPI) read(ctx context.Context, name string) (*v1alpha1.VolumeObject, admitted, error) {
	v, ok := d.p.admission.Load().byName(name)
	if !ok {
		return nil, v, refused("Volume %q does not belong to this pod", name)
	}
	o, err := d.n.cfg.API.Volume(ctx, d.p.id.Namespace, name)
	switch {
	case errors.Is(err, kube.ErrNotFound):
		return nil, v, refused("Volume %s was deleted", name)
	case err != nil:
		return nil, v, err
	case o.Status.OwnerUID != d.p.id.UID:
		return nil, v, refused("Volume %s now belongs to pod %s (%s)", name, o.Status.OwnerPod, o.Status.OwnerUID)
	}
	return o, v, nil
}

// Get reads a Volume.
func (d *podAPI) Get(ctx context.Context, name string) (v1alpha1.Volume, error) {
	o, _, err := d.read(ctx, name)
	if err != nil {
		return v1alpha1.Volume{}, err
	}
	return o.Volume(), nil
}

// Update changes a Volume, if a sidecar is permitted to make that change.
func (d *podAPI) Update(ctx context.Context, now v1alpha1.Volume) (v1alpha1.Volume, error) {
	o, v, err := d.read(ctx, now.Name)
	if err != nil {
		return now, err
	}
	was := o.Volume()
	if v.DeclinedSize != 0 && now.Size == v.DeclinedSize { // the sidecar takes this size from its arguments
		now.Size = was.Size
	}
	if now.Size < was.Size { // editing spec.size keeps the generation
		return now, fmt.Errorf("%w: %s has %d bytes, not %d", authority.ErrConflict, now.Name, was.Size, now.Size)
	}
	if was.Generation != now.Generation {
		return now, fmt.Errorf("%w: %s is at generation %d, not %d", authority.ErrConflict, now.Name, was.Generation, now.Generation)
	}
	by := volume.Server{Node: d.n.cfg.Node, Disk: v.Disk, Owner: true, Size: v.Size, Files: !v.Block}
	if err := volume.Permit(was, now, by); err != nil {
		return now, refused("%w", err)
	}
	volume.Store(o, now, time.Now())
	updated, err := d.n.cfg.API.UpdateVolume(ctx, o)
	if errors.Is(err, kube.ErrConflict) {
		return now, fmt.Errorf("%w: %w", authority.ErrConflict, err)
	}
	if err != nil {
		return now, err
	}
	return updated.Volume(), nil
}

var replicaID = regexp.MustCompile(`^[0-9a-f]{16}$`)

// Key returns the volume's key.
func (d *podAPI) Key(ctx context.Context, name string) ([]byte, error) {
	o, _, err := d.read(ctx, name)
	if err != nil {
		return nil, err
	}
	return d.n.key(ctx, o.Volume(), true)
}
