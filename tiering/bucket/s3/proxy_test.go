package s3_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/s3"
)

func endpointFor(t *testing.T, h http.HandlerFunc) *s3.Endpoint {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	end, err := s3.New(s3.Config{URL: server.URL + "/volumes", AccessKey: "a", SecretKey: "b"})
	require.NoError(t, err)
	return end
}

// errorsByOperation sends one request of each kind.
func errorsByOperation(ctx context.Context, end *s3.Endpoint) map[string]error {
	errs := map[string]error{"delete": end.Delete(ctx, "key")}
	_, errs["put"] = end.Put(ctx, "key", bucket.Bytes([]byte("x")), bucket.Condition{})
	_, _, errs["get"] = end.Get(ctx, "key", make([]byte, 1), 0, "")
	_, errs["head"] = end.Head(ctx, "key")
	_, _, errs["list"] = end.List(ctx, "v", "")
	return errs
}

func TestProxyResponseIsAnOutage(t *testing.T) {
	for _, c := range []struct {
		status int
		body   string
	}{
		{404, "404 page not found\n"}, {404, ""}, {404, "<html><body>Not Found</body></html>"},
		{403, "Forbidden"}, {401, "log in"}, {412, "Precondition Failed"}, {200, "<html>Back soon</html>"},
	} {
		end := endpointFor(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/html")
			w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
			w.WriteHeader(c.status)
			_, _ = io.WriteString(w, c.body)
		})
		for operation, err := range errorsByOperation(t.Context(), end) {
			require.ErrorIs(t, err, bucket.ErrUnavailable, "%s with %d %q", operation, c.status, c.body)
		}
	}
}

func TestMissingBucketIsNotAMissingObject(t *testing.T) {
	end := endpointFor(t, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, "<Error><Code>NoSuchBucket</Code></Error>")
	})
	for operation, err := range errorsByOperation(t.Context(), end) {
		require.ErrorIs(t, err, bucket.ErrNoBucket, operation)
	}
}

func TestRequestsOutlastAProxyOutage(t *testing.T) {
	backend := faulty.New()
	var failures atomic.Int64
	b := bucket.New(endpointFor(t, func(w http.ResponseWriter, r *http.Request) {
		if failures.Add(-1) >= 0 {
			http.NotFound(w, r)
			return
		}
		backend.ServeHTTP(w, r)
	}), bucket.Config{FirstPause: time.Microsecond})

	failures.Store(3)
	_, err := b.PutNew(t.Context(), "key", bucket.Bytes([]byte("x")))
	require.NoError(t, err)
	failures.Store(3)
	info, err := b.Head(t.Context(), "key")
	require.NoError(t, err)
	require.EqualValues(t, 1, info.Size)
	failures.Store(3)
	require.NoError(t, b.Delete(t.Context(), "key"))
	require.Empty(t, backend.Keys())
	_, err = b.Head(t.Context(), "key")
	require.ErrorIs(t, err, bucket.ErrNotFound)
}

// TestCutOffResponseIsNotAShortObject checks that a truncated response is reported as an outage.
// Otherwise the object would be mistaken for a corrupt one.
func TestCutOffResponseIsNotAShortObject(t *testing.T) {
	b := bucket.New(endpointFor(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		w.Header().Set("Content-Range", "bytes 0-99/100")
		w.Header().Set("Content-Length", "100")
		w.WriteHeader(http.StatusPartialContent)
		_, _ = io.WriteString(w, "short")
	}), bucket.Config{Patience: time.Nanosecond})
	_, _, err := b.GetAll(t.Context(), "key", 1000)
	require.ErrorIs(t, err, bucket.ErrUnavailable)
}
