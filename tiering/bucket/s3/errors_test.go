package s3_test

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/gateway"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/s3"
)

func check(t *testing.T, cfg s3.Config) error {
	end, err := s3.New(cfg)
	if err != nil {
		return err
	}
	return bucket.New(end, bucket.Config{Patience: time.Second}).Check(t.Context())
}

// TestCheck checks the error messages for misconfigured buckets.
func TestCheck(t *testing.T) {
	cfg := serve(t, gateway.Config{})
	require.NoError(t, check(t, cfg))

	wrong := filepath.Join(t.TempDir(), "credentials")
	write := func(text string) { require.NoError(t, os.WriteFile(wrong, []byte(text), 0o600)) }
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0) // bound to a port but not listening
	require.NoError(t, err)
	defer func() { _ = syscall.Close(socket) }()
	require.NoError(t, syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	address, err := syscall.Getsockname(socket)
	require.NoError(t, err)
	unreachableURL := fmt.Sprintf("http://127.0.0.1:%d/volumes", address.(*syscall.SockaddrInet4).Port)
	for _, c := range []struct {
		name   string
		change func(*s3.Config)
		kind   error
		want   string
	}{
		{"no bucket", func(c *s3.Config) { c.URL += "-other" }, bucket.ErrNoBucket,
			"bucket not found: create the bucket volumes-other, or correct the URL"},
		{"wrong secret", func(c *s3.Config) { c.AccessKey, c.SecretKey = "remora", "hush" }, bucket.ErrDenied,
			"the secret key does not match the access key; set AWS_"},
		{"wrong key", func(c *s3.Config) { c.AccessKey, c.SecretKey = "nobody", "hush" }, bucket.ErrDenied,
			"does not recognize the access key; set AWS_"},
		{"no credentials", func(c *s3.Config) { c.CredentialsFile = "" }, bucket.ErrDenied,
			"no credentials found; set AWS_"},
		{"no file", func(c *s3.Config) { c.CredentialsFile = "/nowhere/file" }, bucket.ErrDenied,
			"file /nowhere/file does not exist; set AWS_"},
		{"incomplete credentials", func(c *s3.Config) {
			write("[default]\naws_secret_access_key = hush\n")
			c.CredentialsFile = wrong
		}, bucket.ErrDenied, "credentials has no section [default] with aws_access_key_id and aws_secret_access_key; set AWS_"},
		{"malformed credentials file", func(c *s3.Config) {
			write("hush = hush ]\n[[")
			c.CredentialsFile = wrong
		}, bucket.ErrDenied, "credentials has no section [default]"},
		{"region", func(c *s3.Config) { c.URL += "?region=eu-west-1" }, bucket.ErrAddress,
			"the bucket is not in region eu-west-1; add ?region="},
		{"https", func(c *s3.Config) { c.URL = strings.Replace(c.URL, "http:", "https:", 1) }, bucket.ErrAddress,
			"does not use TLS; change the URL to http://"},
		{"unreachable", func(c *s3.Config) { c.URL = unreachableURL }, bucket.ErrUnavailable, "connection refused"},
		{"password in the URL", func(c *s3.Config) { c.URL = "https://remora:hush@localhost/volumes" }, nil, "the URL must not contain credentials"},
		{"no scheme", func(c *s3.Config) { c.URL = "localhost/volumes" }, nil, "has no scheme; use https://HOST/BUCKET"},
		{"scheme", func(c *s3.Config) { c.URL = "ftp://volumes" }, nil, "has an unknown scheme; use https://HOST/BUCKET"},
		{"only a host", func(c *s3.Config) { c.URL = "https://localhost" }, nil,
			"has no bucket name; use https://HOST/BUCKET"},
		{"name", func(c *s3.Config) { c.URL = "https://localhost/v" }, nil, `"v" is not a valid bucket name`},
		{"parameter", func(c *s3.Config) { c.URL += "?secret=x" }, nil,
			`unknown parameter "secret=x" (allowed: region=REGION`},
	} {
		t.Run(c.name, func(t *testing.T) {
			bad := cfg
			c.change(&bad)
			err := check(t, bad)
			require.ErrorContains(t, err, c.want)
			if c.kind != nil {
				require.ErrorIs(t, err, c.kind)
			}
			require.NotContains(t, err.Error(), "hush")
			require.NotContains(t, err.Error(), "\n")
			t.Log(err)
		})
	}
}

func TestCertificates(t *testing.T) {
	certificate, key := selfSigned(t)
	cfg := serve(t, gateway.Config{Certificate: certificate, Key: key})
	err := check(t, cfg)
	require.ErrorIs(t, err, bucket.ErrAddress)
	require.ErrorContains(t, err, "is signed by an unknown CA; set AWS_CA_BUNDLE")
	plain := cfg
	plain.URL = strings.Replace(cfg.URL, "https:", "http:", 1)
	require.ErrorContains(t, check(t, plain), "change the URL to https://")
	cfg.CAFile = certificate
	require.NoError(t, check(t, cfg))
	cfg.CAFile = key
	require.ErrorContains(t, check(t, cfg), "contains no PEM certificate")
}

// TestErrorResponses checks error responses that the test gateway never sends.
func TestErrorResponses(t *testing.T) {
	for _, c := range []struct {
		status int
		reply  string
		kind   error
		want   string
	}{
		{501, "<Code>NotImplemented</Code>", bucket.ErrConditions,
			"could destroy each other's snapshots; snapshots are disabled until you upgrade the server"},
		{403, "<Code>RequestTimeTooSkewed</Code><Message>too far</Message>", bucket.ErrDenied, "the clock of this machine is wrong (RequestTimeTooSkewed: too far); correct it"},
		{403, "<Code>AccessDenied</Code>", bucket.ErrDenied,
			"must allow PutObject, GetObject and DeleteObject under http://"},
		{507, "<Code>Whatever</Code>", bucket.ErrNoRoom, ""},
		{400, "<Code>Strange</Code><Message>a word</Message>", nil,
			"bucket request failed with HTTP 400, Strange: a word"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.status)
			_, _ = w.Write([]byte("<Error>" + c.reply + "</Error>"))
		}))
		err := check(t, s3.Config{URL: server.URL + "/volumes", AccessKey: "a", SecretKey: "b"})
		server.Close()
		require.ErrorContains(t, err, c.want)
		if c.kind != nil {
			require.ErrorIs(t, err, c.kind)
		}
		t.Log(err)
	}
}

// TestWithoutList simulates a policy without ListBucket, under which Amazon S3 returns 403 for
// missing objects.
func TestWithoutList(t *testing.T) {
	far := faulty.New()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodHead && !slices.Contains(far.Keys(), strings.TrimPrefix(r.URL.Path, "/volumes/")) {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		far.ServeHTTP(w, r)
	}))
	defer server.Close()
	err := check(t, s3.Config{URL: server.URL + "/volumes", AccessKey: "a", SecretKey: "b"})
	require.EqualError(t, err, "bucket access denied for a missing object; also allow ListBucket, "+
		"which S3 requires to report that an object does not exist")
	require.Empty(t, far.Keys())
}

// selfSigned writes httptest's self-signed certificate and its key to files, and returns their
// paths.
func selfSigned(t *testing.T) (certificate, key string) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	pair := server.TLS.Certificates[0]
	private, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	require.NoError(t, err)
	certificate, key = filepath.Join(t.TempDir(), "certificate.pem"), filepath.Join(t.TempDir(), "key.pem")
	for file, block := range map[string]*pem.Block{
		certificate: {Type: "CERTIFICATE", Bytes: pair.Certificate[0]}, key: {Type: "PRIVATE KEY", Bytes: private},
	} {
		require.NoError(t, os.WriteFile(file, pem.EncodeToMemory(block), 0o600))
	}
	return certificate, key
}
