package replicas

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/internal/certificates"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/tiering/bucket/relay"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/pvc"
)

// RelayAccess implements podsocket.BucketHandler.
func (h *Handler) RelayAccess() (identity.Access, error) {
	self := h.self
	self.Tenant = cmp.Or(self.Tenant, relay.Service)
	return h.s.relayAccess(&h.certificate, self)
}

func (s *Service) relayAccess(c *certificates.Cache, id identity.Identity) (a identity.Access, err error) {
	a.Address, _ = s.contacts.Keeper()
	if a.Address == "" {
		return a, fmt.Errorf("node %s has no keeper", s.cfg.Node)
	}
	a.Roots = s.ca.Roots()
	a.Certificate, err = c.Get(s.ca, id)
	return a, err
}

// controllerRelayAccess returns the controller's access to a tenant's objects. No member of a replica
// group has its pod name, so the certificate is valid only for the bucket relay.
func (s *Service) controllerRelayAccess(tenant string) (identity.Access, error) {
	return s.relayAccess(&certificates.Cache{}, identity.Identity{Tenant: tenant, Pod: relay.Service, Controller: true})
}

// Bucket implements podsocket.BucketHandler.
func (h *Handler) Bucket(ctx context.Context, name string) (podsocket.Bucket, error) {
	if h.self.Tenant != "" {
		return podsocket.Bucket{}, podsocket.Refusef("this process may not read the bucket configuration of class %q", name)
	}
	return h.s.buckets.Get(ctx, name)
}

// Respond implements podsocket.BucketHandler.
func (h *Handler) Respond(response podsocket.Response) { h.s.mailbox.Respond(response) }

// SourceKey implements podsocket.BucketHandler. A tenant cannot get another tenant's key, because both
// the key's Secret and the wrapped key are bound to the tenant.
func (h *Handler) SourceKey(ctx context.Context, name string, source podsocket.Source) ([]byte, error) {
	encrypted := source.NamespaceUID == ""
	declared, err := h.checkSource(ctx, name, source.ID)
	if err == nil && !declared && !encrypted {
		err = h.checkInheritance(ctx, source)
	}
	if err != nil || !encrypted {
		return nil, err
	}
	return h.s.cfg.Secrets.SourceKey(ctx, h.self.Tenant, name, source)
}

// SourceVolume implements podsocket.BucketHandler.
func (h *Handler) SourceVolume(ctx context.Context, name, from string) (v1alpha1.Volume, error) {
	r, by, err := h.read(ctx, name)
	if err != nil {
		return v1alpha1.Volume{}, err
	} else if !h.restores(r.Object, by) || len(validation.IsDNS1123Subdomain(from)) > 0 {
		return v1alpha1.Volume{}, podsocket.Refusef("Volume %s is not being restored from %q", name, from)
	}
	var claim corev1.PersistentVolumeClaim
	var bound corev1.PersistentVolume
	var o v1alpha1.VolumeObject
	err = h.readObject(ctx, &claim, "v1", h.self.Tenant, "persistentvolumeclaims", from)
	if err == nil && claim.Spec.VolumeName != "" {
		_, err = h.s.cfg.Read(ctx, "/api/v1/persistentvolumes/"+claim.Spec.VolumeName, &bound)
	}
	object := from
	if csi := bound.Spec.CSI; csi != nil {
		if handle, err := pvc.ParseHandle(csi.VolumeHandle); err == nil {
			object = handle.Name
		}
	}
	err = cmp.Or(err, h.readObject(ctx, &o, v1alpha1.APIVersion, h.self.Tenant, "volumes", object))
	if err == nil && o.Name == "" {
		err = volume.ErrNoSuchVolume
	}
	return v1alpha1.Volume{Name: from, UID: o.ID(), KeyID: o.Status.KeyID}, err
}

// restores reports whether the process is restoring a volume.
func (h *Handler) restores(o *v1alpha1.VolumeObject, by volume.Server) bool {
	if !by.Owner || o.Status.Phase != v1alpha1.VolumePending {
		return false
	} else if h.pod != nil {
		return !h.pod.Volumes[o.Name].StartsEmpty
	}
	annotated, _ := podsocket.ParseOwnerSettings(o.Status.OwnerSettings) // zero after an error
	return o.Spec.From+annotated.Bucket.From != "" && o.Status.OwnerNode == by.Node
}

// checkSource returns an error unless the process shows or restores a snapshot as the named volume.
//
// A claim's dataSource declares the source's ID. The annotation "from" may give a name instead, which
// only the tenant's inventory resolves, so the ID can then be that of any volume of the tenant.
func (h *Handler) checkSource(ctx context.Context, name, id string) (declared bool, _ error) {
	if h.pod != nil && id != "" && h.pod.Sources[name] == id {
		return true, nil
	}
	r, by, err := h.read(ctx, name)
	if err != nil {
		return false, err
	}
	origin := volume.ActivityOf(r.Object).Origin.Volume
	if !h.restores(r.Object, by) || id != cmp.Or(origin, id) || len(validation.IsDNS1123Label(id)) > 0 {
		return false, podsocket.Refusef("Volume %s is not being restored from %q", name, id)
	}
	return origin != "", nil
}

// Restored implements podsocket.BucketHandler. A keeper's outcome is an event of the Volume.
func (h *Handler) Restored(name string, o podsocket.Outcome) {
	warning, reason := o.Failed || o.Skipped || o.DataLoss, reasonOf(o)
	if h.pod != nil {
		e := kube.Event{Namespace: h.pod.Namespace, Pod: h.pod.Name, UID: h.pod.UID, Warning: warning, Reason: reason,
			Message: "Volume " + name + ": " + o.Message}
		if slices.Contains(h.self.Volumes, name) {
			e.Related = name
		}
		h.s.cfg.Event(e)
		return
	}
	switch r, known := h.s.ledger.Find(h.self.Tenant, name); {
	case !known:
	case volume.ActivityOf(r.Object).Worker == h.s.cfg.Node:
		h.s.volumeEvent(r.Object, true, "CloneFailed", "node %s cannot copy %v, retrying: %s",
			h.s.cfg.Node, volume.ActivityOf(r.Object).Origin, o.Message)
	case r.Object.KeeperOwned():
		h.s.volumeEvent(r.Object, warning, reason, "%s", o.Message)
	}
}

func reasonOf(o podsocket.Outcome) (reason string) {
	switch {
	case o.Conflict && o.Failed:
		reason = "SharingConflict"
	case o.Conflict:
		reason = "SharedMapsDisabled"
	case o.Fenced:
		reason = "VolumeFenced"
	case o.ColdRead:
		reason = "ColdReadFailed"
	case o.Failed:
		reason = health.ReasonRestoreFailed
	case o.Skipped:
		reason = "RestoreSkipped"
	case o.DataLoss:
		reason = "RestoredWithDataLoss"
	default:
		reason = "VolumeRestored"
	}
	return reason
}
