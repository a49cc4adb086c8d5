package portforward_test

import (
	"bufio"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/client-go/rest"
	"k8s.io/streaming/pkg/httpstream"
	"k8s.io/streaming/pkg/httpstream/spdy"

	"github.com/remora-storage/remora/cmd/internal/portforward"
)

const pods = `{"kind": "PodList", "apiVersion": "v1", "items": [
 {"metadata": {"name": "db-0"}, "spec": {"initContainers": [{"name": "remora", "args": ["sidecar", "--volume=a"]}]}},
 {"metadata": {"name": "host"}, "spec": {"hostNetwork": true,
  "initContainers": [{"name": "remora", "args": ["sidecar", "--volume=a"]}]}},
 {"metadata": {"name": "plain"}, "spec": {"containers": [{"name": "app"}]}}]}`

// sidecar simulates a sidecar's HTTP server on a port-forward stream.
func sidecar(stream httpstream.Stream, accepted <-chan struct{}) error {
	go func() {
		<-accepted
		for in := bufio.NewReader(stream); stream.Headers().Get("port") == "9440"; {
			q, err := http.ReadRequest(in)
			if err != nil {
				return
			}
			code, body := 404, "no such page"
			switch q.Method + q.URL.Path {
			case "GET/status":
				code, body = 200, `{"volumes": [{"volume": "data-db-0"}]}`
			case "PUT/trace-rule":
				code, body = 400, `{"error": "no such rule"}`
			}
			fmt.Fprintf(stream, "HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%s", code, len(body), body)
		}
	}()
	return nil
}

func TestSidecars(t *testing.T) {
	var tunnels atomic.Int32
	mux := http.NewServeMux()
	mux.HandleFunc("GET /api/v1/namespaces/shop/pods", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, pods)
	})
	mux.HandleFunc("POST /api/v1/namespaces/shop/pods/db-0/portforward", func(w http.ResponseWriter, q *http.Request) {
		tunnels.Add(1)
		if _, err := httpstream.Handshake(q, w, []string{"portforward.k8s.io"}); err == nil {
			defer spdy.NewResponseUpgrader().UpgradeResponse(w, q, sidecar).Close()
			<-t.Context().Done()
		}
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	s, err := portforward.New(&rest.Config{Host: server.URL}, "shop")
	require.NoError(t, err)

	names, err := s.Pods(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{"db-0", "host"}, names)
	report, err := s.Status(t.Context())
	require.NoError(t, err)
	require.Equal(t, "data-db-0", report.Pods[0].Volumes[0].Volume)
	require.Empty(t, report.Pods[0].Error)
	require.Contains(t, report.Pods[1].Error, "hostNetwork")
	_, err = s.Get(t.Context(), "host", "/status")
	require.ErrorContains(t, err, "hostNetwork")
	_, err = s.Get(t.Context(), "db-0", "/activity")
	require.ErrorContains(t, err, "upgrade it")
	for range 10 {
		_, err = s.Put(t.Context(), "db-0", "/trace-rule")
		require.EqualError(t, err, "no such rule")
	}
	require.Less(t, tunnels.Load(), int32(10), "port-forward connections must be reused")

	s, err = portforward.New(&rest.Config{Host: server.URL}, "bank")
	require.NoError(t, err)
	_, err = s.Pods(t.Context())
	require.ErrorContains(t, err, "list the pods of namespace bank")
}
