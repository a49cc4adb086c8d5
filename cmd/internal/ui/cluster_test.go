package ui_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cmd/internal/overview"
	"github.com/remora-storage/remora/cmd/internal/ui"
	"github.com/remora-storage/remora/internal/finding"
)

type cluster struct {
	all    overview.Cluster
	err    error
	opened []string
}

func (c *cluster) Overview(context.Context) (overview.Cluster, error) { return c.all, c.err }

func (c *cluster) Sidecars(namespace string) (ui.Sidecars, error) {
	c.opened = append(c.opened, namespace)
	return nil, errors.New("no access to " + namespace)
}

func TestClusterPage(t *testing.T) {
	c := &cluster{err: errors.New("connection refused")}
	server, err := ui.Open(ui.Config{Cluster: c, Listen: "127.0.0.1:0"})
	require.NoError(t, err)
	defer server.Close()
	page := func(suffix string, code int) string {
		q, err := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL+suffix, nil)
		require.NoError(t, err)
		response, err := http.DefaultClient.Do(q)
		require.NoError(t, err)
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		require.Equal(t, code, response.StatusCode, suffix)
		require.NotContains(t, string(body), "<img")
		return string(body)
	}
	require.Contains(t, page("", http.StatusBadGateway), "connection refused")
	c.err, c.all.Findings = nil, []finding.Finding{{Level: finding.Stops, About: "pod shop/p", Text: markup}}
	for i := range 5000 {
		c.all.Volumes = append(c.all.Volumes, overview.Volume{Namespace: "shop", Name: fmt.Sprint("pvc-", i), Claim: fmt.Sprint("data-", i),
			Workload: markup, Pods: 1, Healthy: i != 4000, Size: int64(i)})
	}
	require.Contains(t, page("", http.StatusOK), `/shop">pod shop/p</a>`)
	require.Contains(t, page("?view=operations", http.StatusOK), "No operation is running")
	firstLink := func(query string) string {
		_, rest, _ := strings.Cut(page("?view=volumes"+query, http.StatusOK), "/shop?volume=")
		name, _, _ := strings.Cut(rest, `"`)
		return name
	}
	require.Equal(t, "pvc-4000", firstLink(""))
	require.Equal(t, "pvc-4999", firstLink("&sort=Size"))
	require.Equal(t, "pvc-3177", firstLink("&q=SHOP+data-3177"))
	require.Contains(t, page("?view=volumes", http.StatusOK), "4500 more rows")
	require.Empty(t, c.opened, "the cluster's views must not reach any sidecar")

	require.Contains(t, page("/shop", http.StatusBadGateway), "no access to shop")
	page("/No%20Namespace", http.StatusNotFound)
	page("x", http.StatusNotFound)
}
