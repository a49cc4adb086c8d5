package dev

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/sidecar/podsocket"
	transition "github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// The pods of a ReadWriteMany claim have remote mounts, as in a cluster. The volume is named after the
// claim. Its owner is whichever process serves the leading replica, which here can be a pod's sidecar.

// joinShared creates the volumes of the pod's remote mounts, and makes an instance of the pod their client.
func (s *supervisor) joinShared(ctx context.Context, p *podSpec, uid string) error {
	s.joining.Lock()
	defer s.joining.Unlock()
	for _, v := range p.spec.Volumes {
		if !v.HasRemoteMount() {
			continue
		}
		name := p.object(v.Name)
		_, err := s.volumeStore(p.namespace).Get(ctx, name)
		if errors.Is(err, authority.ErrNotFound) {
			err = s.makeVolume(ctx, p, name, v)
		}
		if err == nil {
			_, err = authority.Modify(ctx, s.volumeStore(p.namespace), name, func(o *v1alpha1.Volume) error {
				if v.Remote {
					return acquireRemotely(o, v, transition.Owner{Pod: p.name, UID: uid, Node: p.node})
				}
				return addClient(o, v, v1alpha1.Client{Pod: p.name, UID: uid, Node: p.node})
			})
		}
		if err != nil {
			return fmt.Errorf("volume %s: %w", name, err)
		}
	}
	return nil
}

// acquireRemotely does for a pod with locality "preferred" what the node plugin and the controller would.
func acquireRemotely(o *v1alpha1.Volume, v spec.Volume, by transition.Owner) error {
	if o.Shared {
		return errors.New("the volume exists and is shared; rename the pod's volume")
	} else if !o.UsesReplicaGroup() && len(o.Members) == 1 {
		transition.Grow(o, nil)
	}
	o.Size = max(o.Size, v.Size)
	transition.AcquireRemotely(o, by, podsocket.OwnerSettings(v))
	return nil
}

// addClient replaces the client of a pod's previous instance.
func addClient(o *v1alpha1.Volume, v spec.Volume, c v1alpha1.Client) error {
	o.Clients = slices.DeleteFunc(o.Clients, func(other v1alpha1.Client) bool { return other.Pod == c.Pod })
	if !o.Shared && o.OwnerUID == "" && len(o.Members) == 1 { // it was restored or promoted, and has had no pod
		o.Shared, o.OwnerPod = true, ""
		transition.Grow(o, nil)
	}
	if !o.Shared {
		return errors.New("the volume exists and is not shared; rename the claim")
	} else if len(o.Clients) >= v1alpha1.MaxClients {
		return fmt.Errorf("%d pods mount the volume, which is the limit; run fewer pods", len(o.Clients))
	}
	v.Name, o.Size = "shared", max(o.Size, v.Size)
	o.Clients, o.OwnerSettings = append(o.Clients, c), podsocket.OwnerSettings(v)
	return nil
}

// snapshotServer returns the title of the process that takes the snapshots of a pod's volume.
func (l layout) snapshotServer(ctx context.Context, namespace, pod, volume string) string {
	if o, err := (authority.Files{Dir: l.volumes(namespace)}).Get(ctx, volume); err == nil && o.KeeperOwned() {
		for _, m := range o.Members {
			if m.Node == o.OwnerNode && !m.Lost {
				pod = m.Pod
			}
		}
	}
	return title(namespace, pod)
}
