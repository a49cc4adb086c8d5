package bucket_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
)

func TestCheck(t *testing.T) {
	end := faulty.New()
	b := bucket.New(end, bucket.Config{})
	require.NoError(t, b.Check(t.Context()))
	end.Fail(faulty.Faults{NoIfNoneMatch: true})
	err := b.Check(t.Context())
	require.ErrorIs(t, err, bucket.ErrConditions)
	require.ErrorContains(t, err, "ignored If-None-Match, so concurrent writers could destroy each other's snapshots")
	end.Fail(faulty.Faults{NoIfMatch: true})
	err = b.Check(t.Context())
	require.ErrorIs(t, err, bucket.ErrConditions)
	require.ErrorContains(t, err, "ignored If-Match, so concurrent writers")
	require.Empty(t, end.Keys(), "Check must delete its test object")
}

// TestRetryTimeout uses a fake clock to check how long a failing call retries.
func TestRetryTimeout(t *testing.T) {
	for _, c := range []struct {
		faults faulty.Faults
		tries  bool
	}{{faulty.Faults{Passing: 1, Stall: time.Millisecond}, true}, {faulty.Faults{Final: 1}, false}} {
		synctest.Test(t, func(t *testing.T) {
			end := faulty.New()
			end.Fail(c.faults)
			b := bucket.New(end, bucket.Config{Patience: 20 * time.Second, MaxPause: 4 * time.Second})
			start := time.Now()
			_, err := b.Head(t.Context(), "key")
			require.Error(t, err)
			require.True(t, bucket.Temporary(err) || !c.tries)
			took := time.Since(start)
			if !c.tries {
				require.Zero(t, took, err)
				return
			}
			require.LessOrEqual(t, took, 20*time.Second)
			require.Greater(t, took, 15*time.Second, "the backoff is at most 4 s")

			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			start = time.Now()
			_, err = b.Head(ctx, "key")
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.Equal(t, time.Second, time.Since(start))
		})
	}
}

// TestCorruptReads reads from a server that returns wrong data. A read of a whole object must
// detect every wrong byte.
func TestCorruptReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := faulty.New()
		b := bucket.New(end, bucket.Config{Patience: time.Hour})
		want := map[string]string{"a": "the first object", "b": "another one", "c": "and a third, which is longer"}
		for key, content := range want {
			_, err := b.PutNew(t.Context(), key, bucket.Bytes([]byte(content)))
			require.NoError(t, err)
		}
		end.Fail(faulty.Faults{Seed: 1, Content: 0.5})
		missing := 0
		for range 300 {
			for key, content := range want {
				got, _, err := b.GetAll(t.Context(), key, 100)
				if errors.Is(err, bucket.ErrNotFound) {
					missing++
					continue
				} else if errors.Is(err, bucket.ErrCorrupt) { // the same wrong bytes were returned several times in a row
					continue
				}
				require.NoError(t, err)
				require.Equal(t, content, string(got))
			}
		}
		require.Positive(t, missing, "a not-found response is trusted")
	})
}

func TestLimits(t *testing.T) {
	b := bucket.New(faulty.New(), bucket.Config{})
	_, err := b.PutNew(t.Context(), "key", bucket.Bytes(make([]byte, 100_000)))
	require.NoError(t, err)
	_, _, err = b.GetAll(t.Context(), "key", 99_999)
	require.ErrorContains(t, err, "object size of 100000 bytes exceeds the limit of 99999 bytes")
	_, _, err = b.Get(t.Context(), "key", make([]byte, 2), 99_999)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	for _, key := range []string{"", "/key", "key/"} {
		require.ErrorContains(t, b.Delete(t.Context(), key), "must not be empty, or start or end with a slash")
	}
}

// interruptedRead cuts off the first GET halfway and replaces the object before the next GET.
type interruptedRead struct {
	*faulty.Endpoint
	replace func()
}

func (b *interruptedRead) Get(ctx context.Context, key string, p []byte, offset int64, same bucket.ETag) (int, bucket.Info, error) {
	n, info, err := b.Endpoint.Get(ctx, key, p, offset, same)
	if b.replace != nil {
		b.replace()
		b.replace, n, err = nil, n/2, bucket.ErrUnavailable
	}
	return n, info, err
}

func TestReplacedWhileRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := faulty.New()
		writer := bucket.New(end, bucket.Config{})
		tag, err := writer.Replace(t.Context(), "catalogue", "", []byte("aaaaaaaa"))
		require.NoError(t, err)
		reader := bucket.New(&interruptedRead{Endpoint: end, replace: func() {
			_, err := writer.Replace(t.Context(), "catalogue", tag, []byte("bbbbbbbb"))
			require.NoError(t, err)
		}}, bucket.Config{})
		got := make([]byte, 6) // a partial read cannot be verified by checksum
		_, _, err = reader.Get(t.Context(), "catalogue", got, 1)
		require.NoError(t, err)
		require.Equal(t, "bbbbbb", string(got))
	})
}
