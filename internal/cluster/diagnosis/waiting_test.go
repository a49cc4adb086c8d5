package diagnosis

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"github.com/remora-storage/remora/internal/cluster/controller/claims"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/waiting"
)

// TestReconnectionsAreReadFromRemorasNamespace checks that a tenant's event cannot hide an
// isolation.
func TestReconnectionsAreReadFromRemorasNamespace(t *testing.T) {
	event := func(namespace, name, reason string) *corev1.Event {
		return &corev1.Event{Namespace: namespace, Name: name, Reason: reason}
	}
	isolated := event("remora-system", "isolated", rules.ReasonIsolated)
	from := fake.NewClientBuilder().
		WithIndex(&corev1.Event{}, "reason", func(o client.Object) []string { return []string{o.(*corev1.Event).Reason} }).
		WithObjects(isolated, event("remora-system", "own", rules.ReasonReconnected),
			event("shop", "forged", rules.ReasonReconnected)).Build()
	o := &waiting.Objects{State: &claims.State{OwnNamespace: "remora-system"}, Warnings: []*corev1.Event{isolated}}
	require.NoError(t, readReconnections(t.Context(), from, o))
	require.Len(t, o.Reconnections, 1)
	require.Equal(t, "own", o.Reconnections[0].Name)
}
