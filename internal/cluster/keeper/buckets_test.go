package keeper

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/sidecar/podsocket"
)

// TestCheckWithIdentityAndThrottling opens a bucket that accepts one write per second to a key, with
// credentials from a mock of the EKS Pod Identity agent.
func TestCheckWithIdentityAndThrottling(t *testing.T) {
	var written sync.Map
	objects := faulty.New()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		last, _ := written.LoadOrStore(r.URL.Path, time.Time{})
		switch write := r.Method == http.MethodPut || r.Method == http.MethodDelete; {
		case r.URL.Path == "/v1/credentials":
			_, _ = fmt.Fprint(w, `{"AccessKeyId":"a","SecretAccessKey":"b","Token":"t","Expiration":"2999-01-01T00:00:00Z"}`)
		case r.Header.Get("X-Amz-Security-Token") != "t":
			w.WriteHeader(http.StatusForbidden)
		case write && time.Since(last.(time.Time)) < time.Second:
			w.WriteHeader(http.StatusTooManyRequests)
		case write:
			written.Store(r.URL.Path, time.Now())
			fallthrough
		default:
			objects.ServeHTTP(w, r)
		}
	}))
	defer server.Close()
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", "")
	t.Setenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "")
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", server.URL+"/v1/credentials")
	_, err := new(buckets).check(t.Context(), "backed",
		&classBucket{config: podsocket.Bucket{URL: server.URL + "/volumes", Identity: "aws"}})
	require.NoError(t, err)
}

func TestTenantProcessInheritsNoCredentials(t *testing.T) {
	out := filepath.Join(t.TempDir(), "env")
	k := &keeper{cfg: Config{RunDir: t.TempDir(), Command: []string{"/bin/sh", "-c", "export -p >" + out},
		Env: []string{"GOGC=77", "AWS_SECRET_ACCESS_KEY=hush", "AWS_WEB_IDENTITY_TOKEN_FILE=/hush", "HTTPS_PROXY=u:hush@p"}}}
	shop, ctx := newTenant(context.WithoutCancel(t.Context()), k, "shop")
	defer shop.stop()
	require.NoError(t, shop.runOnce(ctx))
	env, err := os.ReadFile(out)
	require.NoError(t, err)
	require.Contains(t, string(env), "GOGC=")
	require.NotContains(t, string(env), "hush")
}
