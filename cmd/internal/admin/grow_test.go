package admin

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

func TestGrowNeedsAController(t *testing.T) {
	errRequested := errors.New("the size was requested")
	bindings := rbacv1.Resource("clusterrolebindings")
	for name, c := range map[string]struct{ lookup, want error }{
		"privileged mode": {apierrors.NewNotFound(bindings, "remora-controller"), errNoController},
		"administrator":   {nil, errRequested},
		"tenant":          {apierrors.NewForbidden(bindings, "remora-controller", nil), errRequested},
	} {
		cluster := tieredCluster(t, io.Discard, nil)
		cluster.Objects = interceptor.NewClient(cluster.Objects.(client.WithWatch), interceptor.Funcs{
			Get: func(ctx context.Context, from client.WithWatch, key client.ObjectKey, o client.Object, _ ...client.GetOption) error {
				if binding, ok := o.(*rbacv1.ClusterRoleBinding); ok {
					binding.Subjects = []rbacv1.Subject{{Namespace: "remora-system"}}
					return c.lookup
				}
				return from.Get(ctx, key, o)
			},
			Patch: func(context.Context, client.WithWatch, client.Object, client.Patch, ...client.PatchOption) error {
				return errRequested
			},
		})
		require.ErrorIs(t, cluster.Grow(t.Context(), "data-db", "20Gi"), c.want, name)
	}
}
