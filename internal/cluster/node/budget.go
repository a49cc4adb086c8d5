package node

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/internal/budget"
	"github.com/remora-storage/remora/webhook/spec"
)

// Reservations is the part of the API server through which nodes share the budget of a namespace.
type Reservations interface {
	// Reservations returns the named ConfigMap in Remora's namespace, or a new one without a resource
	// version if it does not exist.
	Reservations(ctx context.Context, name string) (*corev1.ConfigMap, error)
	// SaveReservations fails with kube.ErrConflict if the ConfigMap has changed since it was read.
	SaveReservations(context.Context, *corev1.ConfigMap) error
	// VolumesIn returns the current Volumes of a namespace.
	VolumesIn(ctx context.Context, namespace string) ([]v1alpha1.VolumeObject, error)
}

// reserve admits the volumes of a slot that are new or larger than before to the namespace's budget.
// It may return kube.ErrConflict.
func (ad *admitter) reserve(ctx context.Context, namespace *corev1.Namespace, s *slot, want []spec.Volume) error {
	sizes := map[string]int64{}
	for i, v := range want {
		if o := s.objects[i]; o == nil || v.Size > budget.SizeOf(o) {
			if err := ad.cfg.Budgets.CheckSize(v.Size); err != nil {
				return refuse("VolumeRefused", codes.PermissionDenied, "volume %q: %v", v.Name, err)
			}
			sizes[v.Name+"-"+s.name] = v.Size
		}
	}
	if len(sizes) == 0 || ad.cfg.Reservations == nil {
		return nil
	}
	limit, err := ad.cfg.Budgets.Of(namespace)
	if err != nil {
		return refuse(budget.ReasonInvalid, codes.FailedPrecondition, "%v", err)
	} else if limit == 0 {
		return nil
	}
	// Read the reservations first, because one is removed once its Volume exists.
	reservations, err := ad.cfg.Reservations.Reservations(ctx, budget.ConfigMapName(namespace.Name))
	if err != nil {
		return unavailable("read the reservations of the namespace's budget", err)
	}
	volumes, err := ad.cfg.Reservations.VolumesIn(ctx, namespace.Name)
	if err != nil {
		return unavailable("list the namespace's Volumes", err)
	}
	account := budget.NewAccount(namespace.Name, limit, reservations, time.Now())
	for i := range volumes {
		account.Add(&volumes[i])
	}
	if err := account.Reserve(sizes); err != nil {
		return refuse(budget.ReasonExceeded, codes.ResourceExhausted, "%v", err)
	}
	return ad.cfg.Reservations.SaveReservations(ctx, account.Reservations())
}
