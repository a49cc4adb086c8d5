package server

import (
	"encoding/pem"
	"fmt"
	mathrand "math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/signer"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/buckettest"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/dir"
	"github.com/remora-storage/remora/tiering/bucket/s3"
)

var keys = Credentials{AccessKey: "access", SecretKey: "secret"}

// serve starts a server with TLS, and returns the configuration of a client that connects by address.
func serve(t *testing.T) (s3.Config, *faultfs.FS) {
	fs := faultfs.New(mathrand.New(mathrand.NewPCG(1, 1)))
	require.NoError(t, fs.MkdirAll("/b", 0o700))
	store, err := dir.Open(fs, "/b")
	require.NoError(t, err)
	s := httptest.NewTLSServer(&Handler{Store: store, Bucket: "local", Credentials: keys,
		Observe: func(*http.Request) func(error) { return func(error) {} }})
	t.Cleanup(s.Close)
	ca := filepath.Join(t.TempDir(), "ca")
	require.NoError(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}), 0o600))
	// The certificate of package httptest is for example.com.
	return s3.Config{URL: "https://example.com/local/prefix", Address: s.Listener.Addr().String(), CAFile: ca,
		AccessKey: keys.AccessKey, SecretKey: keys.SecretKey}, fs
}

func connect(t *testing.T, cfg s3.Config) *s3.Endpoint {
	end, err := s3.New(cfg)
	require.NoError(t, err)
	return end
}

func TestConformance(t *testing.T) {
	cfg, _ := serve(t)
	buckettest.Run(t, connect(t, cfg))
}

func TestListingInPages(t *testing.T) {
	cfg, _ := serve(t)
	b, listed := bucket.New(connect(t, cfg), bucket.Config{}), 0
	for i := range dir.PageSize + 1 {
		_, err := b.PutNew(t.Context(), fmt.Sprint("top/", i), bucket.Bytes([]byte("x")))
		require.NoError(t, err)
	}
	require.NoError(t, b.List(t.Context(), "top", func(o bucket.Object) { listed += int(o.Size) }))
	require.Equal(t, dir.PageSize+1, listed)
}

func TestRefusals(t *testing.T) {
	cfg, fs := serve(t)
	try := func(change func(*s3.Config)) error {
		changed := cfg
		change(&changed)
		_, err := connect(t, changed).Put(t.Context(), "key", bucket.Bytes(make([]byte, 1<<20)), bucket.Condition{})
		return err
	}
	require.ErrorIs(t, try(func(c *s3.Config) { c.URL = "https://example.com/other" }), bucket.ErrNoBucket)
	fs.Limit(fs.Used() + 4096)
	err := try(func(*s3.Config) {})
	require.ErrorIs(t, err, bucket.ErrNoRoom)
	require.ErrorContains(t, err, "localBucket.size")
	cfg.SecretKey = "wrong"
	_, err = connect(t, cfg).Put(t.Context(), "key", bucket.Bytes(nil), bucket.Condition{})
	require.ErrorIs(t, err, bucket.ErrDenied)
}

// TestSignatureCoversTheRequest changes one part of a signed request at a time.
func TestSignatureCoversTheRequest(t *testing.T) {
	signed := func(by Credentials) *http.Request {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPut, "https://host/local/key?a=b", nil)
		r.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
		r.Header.Set(checksumHeader, "AAAAAA==")
		return signer.SignV4(*r, by.AccessKey, by.SecretKey, "", "us-east-1")
	}
	require.NoError(t, keys.verify(signed(keys), time.Now()))
	require.ErrorContains(t, keys.verify(signed(keys), time.Now().Add(time.Hour)), "RequestTimeTooSkewed")
	require.ErrorContains(t, keys.verify(signed(Credentials{"other", keys.SecretKey}), time.Now()), "InvalidAccessKeyId")
	for name, change := range map[string]func(*http.Request){
		"method":    func(r *http.Request) { r.Method = http.MethodDelete },
		"key":       func(r *http.Request) { r.URL.Path += "x" },
		"query":     func(r *http.Request) { r.URL.RawQuery = "a=c" },
		"host":      func(r *http.Request) { r.Host = "other" },
		"checksum":  func(r *http.Request) { r.Header.Set(checksumHeader, "AAAAAQ==") },
		"condition": func(r *http.Request) { r.Header.Set("If-Match", "x") },
		"anonymous": func(r *http.Request) { r.Header.Del("Authorization") },
	} {
		r := signed(keys)
		change(r)
		require.Error(t, keys.verify(r, time.Now()), name)
	}
}
