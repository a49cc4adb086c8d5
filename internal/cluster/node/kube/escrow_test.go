package kube

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
)

// keysIn returns Keys whose API server keeps its Secrets in secrets, by name.
func keysIn(t *testing.T, secrets *sync.Map) Keys {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", runtime.ContentTypeJSON)
		secret, exists := secrets.Load(path.Base(r.URL.Path))
		if r.Method == http.MethodPost {
			var posted corev1.Secret
			assert.NoError(t, json.NewDecoder(r.Body).Decode(&posted))
			if secret, exists = secrets.LoadOrStore(posted.Name, posted); exists {
				w.WriteHeader(http.StatusConflict)
				return
			}
		} else if !exists {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		assert.NoError(t, json.NewEncoder(w).Encode(secret))
	}))
	t.Cleanup(server.Close)
	k := Keys{Client: &Client{}, Namespace: "remora-system"}
	cfg := rest.Config{Host: server.URL, QPS: -1, ContentConfig: rest.ContentConfig{ContentType: runtime.ContentTypeJSON}}
	require.NoError(t, k.Client.configure(cfg, callTimeout))
	return k
}

func TestTwoNodesRecoverALostKey(t *testing.T) {
	var secrets sync.Map
	k, ctx, key := keysIn(t, &secrets), t.Context(), []byte("0123456789abcdef0123456789abcdef")
	keys, err := seal.New(key, "")
	require.NoError(t, err)
	v := v1alpha1.Volume{Namespace: "shop", Name: "data", UID: "id", KeyID: keys.ID()}
	_, err = k.Make(ctx, v, key)
	require.NoError(t, err)
	escrows := map[string]volumekey.Escrow{}
	for _, node := range []string{"n1", "n2"} {
		escrows[node], err = k.Escrow(ctx, v, node)
		require.NoError(t, err)
	}

	secrets.Clear()
	require.ErrorIs(t, k.Recover(ctx, v, escrows["n2"], false), ErrNotFound)
	for range 2 {
		require.ErrorIs(t, k.Recover(ctx, v, escrows["n1"], true), ErrNotFound, "one node is not enough")
	}
	other := v
	other.KeyID = "0000000000000000"
	require.ErrorContains(t, k.Recover(ctx, other, escrows["n2"], false), "is encrypted with key")
	_, err = k.Key(ctx, v)
	require.ErrorIs(t, err, ErrNotFound)

	require.NoError(t, k.Recover(ctx, v, escrows["n2"], false))
	got, err := k.Key(ctx, v)
	require.NoError(t, err)
	require.Equal(t, key, got)
}
