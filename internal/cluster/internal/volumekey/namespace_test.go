package volumekey

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEveryRequestNamesTheNamespace(t *testing.T) {
	requests := make(chan string, 2)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests <- r.Header.Get("X-Vault-Namespace") + " " + r.URL.Path
		fmt.Fprint(w, `{"auth": {"client_token": "token"}, "data": {"ciphertext": "vault:v1:a"}}`)
	}))
	defer server.Close()
	cfg := Config{Address: server.URL, Namespace: "admin/storage", Key: "transit/remora", Role: "kubernetes/remora",
		accountToken: filepath.Join(t.TempDir(), "token")}
	require.NoError(t, os.WriteFile(cfg.accountToken, []byte("jwt"), 0o600))
	s, err := New(cfg)
	require.NoError(t, err)
	_, err = s.encrypt(t.Context(), []byte("key"))
	require.NoError(t, err)
	require.Equal(t, "admin/storage /v1/auth/kubernetes/login", <-requests)
	require.Equal(t, "admin/storage /v1/transit/encrypt/remora", <-requests)

	cfg.Namespace = "/admin"
	_, err = New(cfg)
	require.ErrorContains(t, err, `--key-service-namespace "/admin"`)
}
