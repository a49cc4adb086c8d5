package sidecar

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/telemetry"
)

func TestOtherPodsCannotObserve(t *testing.T) {
	trace, err := telemetry.New(telemetry.Config{Service: "s"})
	require.NoError(t, err)
	mux := http.NewServeMux()
	(&sidecar{trace: trace}).observe(mux)
	for _, route := range []string{"GET /activity", "GET /traces", "GET /trace-rule", "PUT /trace-rule", "GET /snapshots",
		"GET /verify-cold", "POST /verify-cold"} {
		for called, refused := range map[string]bool{"127.0.0.1": false, "::1": false, "192.0.2.7": true} {
			method, path, _ := strings.Cut(route, " ")
			ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(called)})
			w := httptest.NewRecorder()
			mux.ServeHTTP(w, httptest.NewRequestWithContext(ctx, method, path, nil))
			require.Equal(t, refused, w.Code == http.StatusForbidden, "%s at %s", route, called)
		}
	}
}
