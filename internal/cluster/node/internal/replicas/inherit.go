package replicas

import (
	"context"

	"github.com/remora-storage/remora/internal/apipath"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume"
)

// checkInheritance refuses an unencrypted source that belongs to another namespace with the tenant's name.
// Tenants can edit their inventory, so the controller decides by the age of the key if there is one.
func (h *Handler) checkInheritance(ctx context.Context, source podsocket.Source) error {
	namespace, err := h.s.cfg.API.Namespace(ctx, h.self.Tenant)
	if err != nil || volume.Inherits(namespace) || source.NamespaceUID == string(namespace.UID) {
		return err
	}
	return podsocket.Refusef("%v", volume.NotInherited(h.self.Tenant, "volume "+source.ID))
}

// readObject leaves into unchanged if the object does not exist.
func (h *Handler) readObject(ctx context.Context, into any, apiVersion, namespace, resource, name string) error {
	path, err := apipath.Join(apiVersion, "namespaces", namespace, resource, name)
	if err == nil {
		_, err = h.s.cfg.Read(ctx, path, into)
	}
	return err
}
