package azure

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/tiering/bucket"
)

// These tests use mocks on loopback. make stores runs the conformance suite against Azurite.

// mock is a Blob service and an issuer of tokens.
type mock struct {
	*httptest.Server
	tokens, issuerStatus atomic.Int32
	blob                 http.HandlerFunc
}

func newMock(t *testing.T, blob http.HandlerFunc) *mock {
	m, mux := &mock{blob: blob}, http.NewServeMux()
	mux.HandleFunc("GET /tenant/v2.0/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"authorization_endpoint": "%[1]s/tenant/authorize", "token_endpoint": "%[1]s/tenant/token",
			"issuer": "%[1]s/tenant/v2.0"}`, m.URL)
	})
	mux.HandleFunc("POST /tenant/token", func(w http.ResponseWriter, r *http.Request) {
		assert.Equal(t, "federated", r.FormValue("client_assertion"))
		assert.Contains(t, r.FormValue("scope"), "https://storage.azure.com/")
		if status := m.issuerStatus.Load(); status != 0 {
			http.Error(w, `{"error": "invalid_client", "error_description": "AADSTS70021"}`, int(status))
			return
		}
		fmt.Fprintf(w, `{"access_token": "token-%d", "expires_in": 3600, "token_type": "Bearer"}`, m.tokens.Add(1))
	})
	mux.Handle("/account/volumes/", blob)
	m.Server = httptest.NewTLSServer(mux)
	t.Cleanup(m.Close)
	file := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(file, []byte("federated"), 0o600))
	for name, value := range map[string]string{"AZURE_CLIENT_ID": "client", "AZURE_TENANT_ID": "tenant", "AZURE_FEDERATED_TOKEN_FILE": file,
		"AZURE_AUTHORITY_HOST": m.URL, "AZURE_REGIONAL_AUTHORITY_NAME": "", "MSAL_FORCE_REGION": ""} {
		t.Setenv(name, value)
	}
	return m
}

// RoundTrip refuses requests to any other server.
func (m *mock) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host != m.Listener.Addr().String() {
		return nil, fmt.Errorf("unexpected request to %s", r.URL.Host)
	}
	return m.Client().Transport.RoundTrip(r)
}

func (m *mock) connect(t *testing.T, identity bool) *Endpoint {
	end, err := New(Config{URL: "azure://account/volumes?endpoint=" + m.URL + "/account", Key: "a2V5", Identity: identity, Transport: m, Issuer: m})
	require.NoError(t, err)
	return end
}

func TestWorkloadIdentity(t *testing.T) {
	m := newMock(t, func(w http.ResponseWriter, r *http.Request) {
		assert.Equal(t, "Bearer token-1", r.Header.Get("Authorization"))
		w.WriteHeader(http.StatusAccepted)
	})
	for status, want := range map[int32]error{http.StatusServiceUnavailable: bucket.ErrUnavailable, http.StatusBadRequest: bucket.ErrDenied} {
		m.issuerStatus.Store(status)
		err := m.connect(t, true).Delete(t.Context(), "key")
		require.ErrorIs(t, err, want)
		require.ErrorContains(t, err, "AADSTS70021")
	}
	m.issuerStatus.Store(0)
	end := m.connect(t, true)
	require.NoError(t, errors.Join(end.Delete(t.Context(), "a"), end.Delete(t.Context(), "b")))
	require.EqualValues(t, 1, m.tokens.Load())

	require.NoError(t, os.Unsetenv("AZURE_CLIENT_ID"))
	_, err := New(Config{URL: "azure://account/volumes?identity=azure", Transport: m, Issuer: m})
	require.ErrorContains(t, err, "azure.workload.identity/client-id")
}

func TestABlobWithSnapshotsIsDeleted(t *testing.T) {
	m := newMock(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Ms-Delete-Snapshots") == "include" {
			w.WriteHeader(http.StatusAccepted)
			return
		}
		w.Header().Set("X-Ms-Error-Code", "SnapshotsPresent")
		w.WriteHeader(http.StatusConflict)
	})
	require.NoError(t, m.connect(t, false).Delete(t.Context(), "key"))
}

func TestErrors(t *testing.T) {
	m := newMock(t, func(w http.ResponseWriter, r *http.Request) {
		status, code, _ := strings.Cut(path.Base(r.URL.Path), "-")
		n, _ := strconv.Atoi(status)
		w.Header().Set("X-Ms-Error-Code", code)
		w.WriteHeader(n)
	})
	for response, want := range map[string]error{"404-BlobNotFound": bucket.ErrNotFound, "404-ContainerNotFound": bucket.ErrNoBucket,
		"403-AuthenticationFailed": bucket.ErrDenied, "409-BlobArchived": bucket.ErrDenied, "503-ServerBusy": bucket.ErrSlowDown,
		"500-OperationTimedOut": bucket.ErrUnavailable,
		// A proxy's response says nothing about the object.
		"404": bucket.ErrUnavailable, "412": bucket.ErrUnavailable, "200": bucket.ErrUnavailable} {
		_, err := m.connect(t, false).Head(t.Context(), response)
		require.ErrorIs(t, err, want, response)
	}
}

func TestACorruptBodyIsNeverComplete(t *testing.T) {
	m := newMock(t, func(_ http.ResponseWriter, r *http.Request) {
		_, err := io.Copy(io.Discard, r.Body)
		assert.Error(t, err)
	})
	body := bucket.Bytes(make([]byte, 1<<20))
	body.CRC32C++
	_, err := m.connect(t, false).Put(t.Context(), "key", body, bucket.Condition{})
	require.ErrorIs(t, err, bucket.ErrDamaged)
}

func TestURLs(t *testing.T) {
	for _, text := range []string{"azure://account/volumes/a/b", "https://account.blob.core.windows.net/volumes/a/b/"} {
		p, err := parse(text)
		require.NoError(t, err)
		require.True(t, Matches(text))
		require.Equal(t, location{"account", "volumes", "a/b", "https://account.blob.core.windows.net", false}, p)
	}
	for _, text := range []string{"azure://account", "azure://Account/volumes", "azure://account/volumes?sig=hidden",
		"azure://user:hidden@account/volumes", "azure://account/volumes?endpoint=host"} {
		_, err := parse(text)
		require.Error(t, err, text)
		require.NotContains(t, err.Error(), "hidden")
	}
}
