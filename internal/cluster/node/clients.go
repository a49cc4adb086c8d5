package node

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// shared reports whether the volume is shared across nodes.
func (v admitted) shared() bool { return v.Claim.Remote }

// diskless reports whether the pod has a mount of its own, but neither a replica nor ownership.
func (v admitted) diskless() bool { return v.readOnly() || v.shared() }

// admitClient grants a pod a remote mount of a shared volume. It adds the pod to status.clients, which the
// owner requires, and records the settings with which a keeper serves the volume.
func (ad *admitter) admitClient(ctx context.Context, id podID, pod *corev1.Pod, c boundClaim, o *v1alpha1.VolumeObject, v spec.Volume,
) (admitted, error) {
	switch {
	case ad.replicas == nil:
		return admitted{}, refuse("VolumeRefused", codes.FailedPrecondition, "claim %s is shared across nodes, which "+
			"requires the keeper DaemonSet; apply the manifests of this version", c.Claim)
	case finished(pod):
		return admitted{}, status.Errorf(codes.FailedPrecondition, "pod %s has ended", pod.Name)
	case spec.UserNamespace(&pod.Spec): // its sidecar mounts a disk directory for each claim
		return admitted{}, refuse("VolumeRefused", codes.FailedPrecondition, "claim %s is shared across nodes, which pods "+
			"with hostUsers: false cannot mount; fix: use a StorageClass with the parameter sharing: node", c.Claim)
	}
	was := o.Volume()
	now := was.Clone()
	if err := ad.addClient(id, c.Claim, &now); err != nil {
		return admitted{}, err
	}
	var err error
	if now.OwnerSettings = ownerSettings(v); !volume.Equal(was, now) {
		volume.Store(o, now, time.Now())
		if o, err = ad.cfg.API.UpdateVolume(ctx, o); err != nil {
			return admitted{}, fmt.Errorf("add the pod to the clients of Volume %s: %w", now.Name, err)
		}
	}
	claim := podsocket.NewClaim(spec.Volume{Name: v.Name, Size: v.Size, Class: v.Class, Replicas: v.Replicas, Sealing: v.Sealing,
		Trace: v.Trace, TracePolicy: v.TracePolicy, Claim: v.Claim, SharedVolume: o.Name, Mode: v.Mode, FSType: v.FSType})
	claim.SkipFSGroup = c.ReadOnly
	return admitted{Volume: v.Name, Name: o.Name, Size: o.Spec.Size,
			Claim: admittedClaim{Claim: claim, PV: c.pv, Since: time.Now(), Remote: true, ReadOnly: c.ReadOnly}},
		ad.replicas.Ledger().Observe(ctx, o)
}

// ownerSettings returns the same text for all pods of a volume. The owner takes the size from the Volume.
func ownerSettings(v spec.Volume) string {
	v.Name, v.Size = "shared", spec.MinSize
	return podsocket.OwnerSettings(v)
}

// addClient adds a pod to the clients of a volume, unless it is there. The controller removes it.
func (ad *admitter) addClient(id podID, claim string, v *v1alpha1.Volume) error {
	if v.Client(id.UID) != nil {
		return nil
	} else if len(v.Clients) >= v1alpha1.MaxClients {
		return refuse("TooManyClients", codes.ResourceExhausted, "claim %s is mounted by %d pods, which is the limit; "+
			"this pod starts after one of them has ended; fix: run fewer pods, or divide them among several claims", claim, len(v.Clients))
	}
	v.Clients = append(v.Clients, v1alpha1.Client{Pod: id.Name, UID: id.UID, Node: ad.cfg.Node})
	return nil
}

// readmitEvery limits how often a pod is added to a Volume that has lost it.
const readmitEvery = 10 * time.Second

// readmitClient implements replicas.Config.Readmit.
func (n *node) readmitClient(uid, name string) {
	p := n.pods.get(uid)
	if p == nil {
		return
	}
	p.live.Lock()
	defer p.live.Unlock()
	v, admitted := p.admission.Load().byName(name)
	if !admitted || v.Claim.Guest || p.ending || time.Since(p.readmitted) < readmitEvery {
		return
	}
	p.readmitted = time.Now()
	go func() { // ends within readmitEvery, and changes only the Volume object
		ctx, cancel := context.WithTimeout(n.ctx, readmitEvery)
		defer cancel()
		var err error
		if v.shared() {
			_, err = n.admitter.readmit(ctx, p.id, v)
		} else {
			err = n.makeRemote(ctx, p.id, v, volume.AcquireRemotely)
		}
		if err != nil {
			n.cfg.Logger.Info("cannot add a pod to the clients of a volume again", "pod", p.id.Name, "volume", name, "err", err)
		}
	}()
}
