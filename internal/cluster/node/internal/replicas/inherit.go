package replicas

import (
	"context"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/apipath"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume"
)

// checkInheritance refuses a source that belongs to another namespace with the tenant's name.
//
// Tenants can edit their inventory, so it decides only for a volume without a key. A key that is older than
// the namespace is a predecessor's. The key of another cluster's volume needs the recovery key, which only
// an administrator can provide.
func (h *Handler) checkInheritance(ctx context.Context, source podsocket.Source, encrypted bool) error {
	namespace, err := h.s.cfg.API.Namespace(ctx, h.self.Tenant)
	if err != nil || volume.Inherits(namespace) {
		return err
	}
	refusal := podsocket.Refusef("%v", volume.NotInherited(h.self.Tenant, "volume "+source.ID))
	if !encrypted && source.NamespaceUID != string(namespace.UID) {
		return refusal
	}
	for _, in := range []string{v1alpha1.KeysNamespace, h.s.cfg.Namespace} {
		var key corev1.Secret
		if err := h.readObject(ctx, &key, "v1", in, "secrets", volume.KeySecret(source.ID)); err != nil {
			return err
		} else if key.CreationTimestamp.IsZero() || !key.CreationTimestamp.Before(&namespace.CreationTimestamp) {
			continue
		}
		var undeleted v1alpha1.VolumeObject
		if name, ours := strings.CutPrefix(key.Annotations["remora.dev/volume"], h.self.Tenant+"/"); ours {
			err = h.readObject(ctx, &undeleted, v1alpha1.APIVersion, h.self.Tenant, "volumes", name)
		}
		if err == nil && undeleted.ID() != source.ID {
			return refusal
		}
		return err
	}
	return nil
}

// readObject leaves into unchanged if the object does not exist.
func (h *Handler) readObject(ctx context.Context, into any, apiVersion, namespace, resource, name string) error {
	path, err := apipath.Join(apiVersion, "namespaces", namespace, resource, name)
	if err == nil {
		_, err = h.s.cfg.Read(ctx, path, into)
	}
	return err
}
