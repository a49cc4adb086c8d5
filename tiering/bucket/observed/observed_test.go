package observed_test

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/buckettest"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/observed"
)

func TestConformance(t *testing.T) {
	r, err := telemetry.New(telemetry.Config{Service: "test"})
	require.NoError(t, err)
	buckettest.Run(t, observed.New(faulty.New(), "volumes", r))
}

// TestRequests checks the spans and metrics of four requests.
func TestRequests(t *testing.T) {
	file := filepath.Join(t.TempDir(), "spans")
	r, err := telemetry.New(telemetry.Config{Service: "test", Endpoint: "file:" + file})
	require.NoError(t, err)
	far := faulty.New()
	end := observed.New(far, "volumes", r)
	b := bucket.New(end, bucket.Config{})

	err = observed.NewOperations(r).Do(t.Context(), "data-db-0", "create", func(ctx context.Context) error {
		_, err = b.PutNew(ctx, "v/1", bucket.Bytes([]byte("content")))
		require.NoError(t, err)
		_, _, err = b.Get(ctx, "v/1", make([]byte, 3), 0)
		require.NoError(t, err)
		_, err = b.Head(ctx, "v/2")
		require.ErrorIs(t, err, bucket.ErrNotFound)
		far.Fail(faulty.Faults{Final: 1})
		return b.Delete(ctx, "v/1")
	})
	require.Error(t, err)
	require.NoError(t, r.Close(t.Context()))

	require.NoError(t, testutil.GatherAndCompare(r.Registry(), strings.NewReader(`
# HELP remora_bucket_bytes_total Bytes uploaded by successful PUT requests and downloaded by successful GET requests.
# TYPE remora_bucket_bytes_total counter
remora_bucket_bytes_total{operation="get"} 3
remora_bucket_bytes_total{operation="put"} 7
`), "remora_bucket_bytes_total"))
	count, err := testutil.GatherAndCount(r.Registry(), "remora_bucket_request_duration_seconds")
	require.NoError(t, err)
	require.Equal(t, 4, count, "a series for each operation and outcome")
	count, err = testutil.GatherAndCount(r.Registry(), "remora_bucket_snapshot_duration_seconds")
	require.NoError(t, err)
	require.Equal(t, 1, count)

	var got struct {
		ResourceSpans []struct{ ScopeSpans []struct{ Spans []span } }
	}
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &got))
	attributes := map[string]string{}
	for _, s := range got.ResourceSpans[0].ScopeSpans[0].Spans {
		summary := ""
		for _, a := range s.Attributes {
			summary += a.Key + "=" + a.Value.StringValue + " "
		}
		if s.Status.Code == 2 {
			summary += "failed"
		}
		attributes[s.Name] = summary
	}
	require.Equal(t, "aws.s3.bucket=volumes aws.s3.key=v/1 remora.bucket.bytes=7 ", attributes["bucket.put"])
	require.Equal(t, "aws.s3.bucket=volumes aws.s3.key=v/1 remora.bucket.bytes=3 ", attributes["bucket.get"])
	require.Equal(t, "aws.s3.bucket=volumes aws.s3.key=v/2 error.type=not_found ", attributes["bucket.head"])
	require.Regexp(t, "error.type=(denied|no_room) failed$", attributes["bucket.delete"])
	require.Regexp(t, "^remora.volume=data-db-0 error.type=(denied|no_room) failed$", attributes["snapshot.create"])
	require.Len(t, attributes, 5)
}

type span struct {
	Name       string
	Status     struct{ Code int }
	Attributes []struct {
		Key   string
		Value struct{ StringValue string }
	}
}
