package s3_test

import (
	"flag"
	"net/http/httptest"
	"net/url"
	"os"
	"path"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
	"github.com/remora-storage/remora/e2e/gateway"
	"github.com/remora-storage/remora/internal/buckettest"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket/s3"
)

var seeds = flag.Uint64("seeds", 1, "number of random fault sequences to run")

// TestConformance runs against the bucket in $BUCKET with the credentials from the AWS variables,
// or against a local gateway if BUCKET is unset.
func TestConformance(t *testing.T) {
	cfg := s3.FromEnvironment(os.Getenv, os.Getenv("BUCKET"))
	if cfg.URL == "" {
		cfg = serve(t, gateway.Config{})
	}
	end, err := s3.New(cfg)
	require.NoError(t, err)
	buckettest.Run(t, end)
}

// TestVersions runs the conformance suite against a bucket with versioning enabled.
func TestVersions(t *testing.T) {
	cfg := serve(t, gateway.Config{Versions: t.TempDir()})
	u, err := url.Parse(cfg.URL)
	require.NoError(t, err)
	client, err := minio.New(u.Host, &minio.Options{Creds: credentials.NewFileAWSCredentials(cfg.CredentialsFile, "")})
	require.NoError(t, err)
	require.NoError(t, client.EnableVersioning(t.Context(), path.Base(u.Path)))
	end, err := s3.New(cfg)
	require.NoError(t, err)
	buckettest.Run(t, end)
	versions := 0
	for o := range client.ListObjects(t.Context(), path.Base(u.Path), minio.ListObjectsOptions{WithVersions: true, Recursive: true}) {
		require.NoError(t, o.Err)
		versions++
	}
	require.Positive(t, versions, "the bucket must have retained old versions")
}

// serve starts a local S3 gateway for the duration of the test.
func serve(t *testing.T, cfg gateway.Config) s3.Config {
	executable, err := binaries.Bucket(t.Context(), os.Stderr)
	require.NoError(t, err)
	cfg.Dir, cfg.Bucket = t.TempDir(), "volumes"
	g, err := gateway.Start(t.Context(), cfg, executable)
	require.NoError(t, err)
	t.Cleanup(g.Close)
	return s3.Config{URL: g.URL, CredentialsFile: g.Credentials}
}

// TestRequestsFail runs against a server that returns errors, drops connections, stalls and loses
// responses.
func TestRequestsFail(t *testing.T) {
	for seed := range *seeds {
		t.Logf("seed %d", seed)
		far := faulty.New()
		far.Fail(faulty.Faults{Seed: seed, Passing: 0.1, Lost: 0.1, Stall: time.Second})
		server := httptest.NewServer(far)
		t.Cleanup(server.Close)
		end, err := s3.New(s3.Config{URL: server.URL + "/volumes/below", AccessKey: "a", SecretKey: "b", Stall: 500 * time.Millisecond})
		require.NoError(t, err)
		buckettest.Promises(t, end)
	}
}
