package snapshots

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/internal/cluster/controller/orphans"
	"github.com/remora-storage/remora/tiering/inventory"
)

// respondingClient adds the controller's response to each request for the snapshots of a deleted namespace.
type respondingClient struct {
	client.Client
	response *orphans.Response
}

func (c respondingClient) Create(ctx context.Context, o client.Object, options ...client.CreateOption) error {
	text, err := json.Marshal(c.response)
	if err != nil {
		return err
	}
	if m, ok := o.(*corev1.ConfigMap); ok {
		m.Data["response"] = string(text)
	}
	return c.Client.Create(ctx, o, options...)
}

func TestShowASnapshotOfADeletedNamespace(t *testing.T) {
	var out strings.Builder
	response := &orphans.Response{Snapshots: []orphans.Snapshot{{Class: "replicated",
		Name: "monday", Members: []inventory.Member{{Volume: "data", Number: 5, Bytes: 1 << 29}}}}}
	c := tieredCluster(t, &out, nil)
	c.Namespace, c.Objects = "former-shop", respondingClient{c.Objects, response}

	require.NoError(t, ShowSnapshot(t.Context(), c, "monday", false))
	require.Regexp(t, `class +replicated\nvolume +data@5, 512`, out.String())
	require.ErrorIs(t, ShowSnapshot(t.Context(), c, "tuesday", false), errNoSnapshot)

	response.Errors = []string{"cannot read the bucket of class archive"}
	err := ShowSnapshot(t.Context(), c, "tuesday", false)
	require.ErrorContains(t, err, "class archive")
	require.NotErrorIs(t, err, errNoSnapshot, "the unavailable bucket may have it")
}
