// Package buckettest is the conformance suite for implementations of bucket.Endpoint. It also
// checks the guarantees of bucket.Bucket on top of the endpoint.
package buckettest

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/tiering/bucket"
)

// Run runs the full suite. It creates objects under a unique prefix and deletes them afterwards.
func Run(t *testing.T, end bucket.Endpoint) { Deviations{}.Run(t, end) }

// Deviations are the ways in which a usable server may depart from the contract of an Endpoint.
type Deviations struct {
	IgnoresChecksum  bool // a PUT with a wrong CRC32C is stored
	CreatesOnIfMatch bool // a PUT with If-Match creates a missing object
}

// Run is like the function Run, but tolerates the deviations.
func (d Deviations) Run(t *testing.T, end bucket.Endpoint) {
	s := newSuite(end)
	s.tolerated = d
	for _, check := range append(s.guarantees(), []check{
		{"single requests honor conditions", s.request},
		{"a wrong checksum is rejected", s.rejectsCorruption},
		{"canceled context", s.canceled},
	}...) {
		t.Run(check.name, check.run)
	}
}

// Promises checks the guarantees of bucket.Bucket, which must hold even if any request can fail or
// lose its response. It uses no subtests, so that it can run in a testing/synctest bubble.
func Promises(t *testing.T, end bucket.Endpoint) {
	for _, check := range newSuite(end).guarantees() {
		check.run(t)
	}
}

type check struct {
	name string
	run  func(*testing.T)
}

type suite struct {
	end    bucket.Endpoint
	b      *bucket.Bucket
	prefix string

	tolerated Deviations
}

func newSuite(end bucket.Endpoint) suite {
	return suite{end: end, b: bucket.New(end, bucket.Config{Patience: 10 * time.Minute, FirstPause: 10 * time.Millisecond}), prefix: "conformance-" + rand.Text() + "/"}
}

func (s suite) guarantees() []check {
	return []check{
		{"put and get round trip", s.roundTrip},
		{"a put never overwrites", s.neverReplaces},
		{"a replace needs the current ETag", s.needsNewest},
		{"range reads", s.ranges},
		{"missing objects", s.missing},
		{"one of many concurrent writers wins", s.oneWins},
		{"no concurrent update is lost", s.noneLost},
		{"list by prefix", s.lists},
	}
}

// key returns the key of an object that is deleted when the test ends.
func (s suite) key(t *testing.T, name string) string {
	key := s.prefix + name
	t.Cleanup(func() { // t.Context is already canceled during cleanup
		ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 10*time.Minute)
		defer cancel()
		require.NoError(t, s.b.Delete(ctx, key))
	})
	return key
}

func content(size int) []byte {
	b := make([]byte, size)
	_, _ = mathrand.NewChaCha8([32]byte{byte(size)}).Read(b) // never fails
	return b
}

func roundTrip(t *testing.T, s suite, key string, want []byte, tag bucket.ETag) {
	got, info, err := s.b.GetAll(t.Context(), key, len(want))
	require.NoError(t, err)
	require.True(t, bytes.Equal(want, got), "the %d bytes read differ from the %d bytes written", len(got), len(want))
	require.Equal(t, tag, info.ETag)
	head, err := s.b.Head(t.Context(), key)
	require.NoError(t, err)
	require.EqualValues(t, len(want), head.Size)
	require.Equal(t, tag, head.ETag)
	if head.Summed {
		require.Equal(t, bucket.Sum(want), head.CRC32C)
	}
}

func (s suite) roundTrip(t *testing.T) {
	for _, size := range []int{0, 1, 4096, 64<<10 + 1, 1<<20 + 7} {
		key, want := s.key(t, fmt.Sprintf("v/0f-e/pack/1-%d.x_y", size)), content(size)
		tag, err := s.b.PutNew(t.Context(), key, bucket.Bytes(want))
		require.NoError(t, err)
		require.NotEmpty(t, tag)
		roundTrip(t, s, key, want, tag)
	}
}

func (s suite) neverReplaces(t *testing.T) {
	key, want := s.key(t, "new"), content(100)
	tag, err := s.b.PutNew(t.Context(), key, bucket.Bytes(want))
	require.NoError(t, err)
	again, err := s.b.PutNew(t.Context(), key, bucket.Bytes(want))
	require.NoError(t, err, "repeating a put with the same content must succeed")
	require.Equal(t, tag, again)
	for _, other := range [][]byte{content(99), append(content(99), want[99]+1), {}} {
		_, err = s.b.PutNew(t.Context(), key, bucket.Bytes(other))
		require.ErrorIs(t, err, bucket.ErrExists)
	}
	roundTrip(t, s, key, want, tag)
}

// refusedPut sends a PUT that is expected to fail. It repeats the request if the connection breaks,
// because MinIO may reset a connection on which it has refused a PUT.
func (s suite) refusedPut(t *testing.T, key string, body bucket.Body, c bucket.Condition) (err error) {
	for range 5 {
		if _, err = s.end.Put(t.Context(), key, body, c); !errors.Is(err, bucket.ErrUnavailable) {
			break
		}
	}
	return err
}

func (s suite) request(t *testing.T) {
	key, body := s.key(t, "request"), bucket.Bytes(content(100))
	tag, err := s.end.Put(t.Context(), key, body, bucket.Condition{})
	require.NoError(t, err)
	_, _, err = s.end.Get(t.Context(), key, make([]byte, 10), 0, tag)
	require.NoError(t, err)
	_, _, err = s.end.Get(t.Context(), key, make([]byte, 10), 0, tag[1:]+"0")
	require.ErrorIs(t, err, bucket.ErrChanged)
	err = s.refusedPut(t, key, body, bucket.Condition{})
	require.ErrorIs(t, err, bucket.ErrExists, "an Endpoint does not recognize a repeated request")
	err = s.refusedPut(t, key, body, bucket.Condition{Same: tag[1:] + "0"})
	require.ErrorIs(t, err, bucket.ErrChanged)
}

func (s suite) rejectsCorruption(t *testing.T) {
	key, body := s.key(t, "damaged"), bucket.Bytes(content(1000))
	body.CRC32C++
	err := s.refusedPut(t, key, body, bucket.Condition{})
	if err == nil && s.tolerated.IgnoresChecksum {
		return
	}
	require.ErrorIs(t, err, bucket.ErrDamaged)
	_, err = s.b.Head(t.Context(), key)
	require.ErrorIs(t, err, bucket.ErrNotFound)
}

func (s suite) needsNewest(t *testing.T) {
	key := s.key(t, "catalogue")
	first, err := s.b.Replace(t.Context(), key, "", []byte("first"))
	require.NoError(t, err)
	_, err = s.b.Replace(t.Context(), key, "", []byte("also first"))
	require.ErrorIs(t, err, bucket.ErrChanged)
	second, err := s.b.Replace(t.Context(), key, first, []byte("second"))
	require.NoError(t, err)
	require.NotEqual(t, first, second)
	_, err = s.b.Replace(t.Context(), key, first, []byte("third"))
	require.ErrorIs(t, err, bucket.ErrChanged)
	again, err := s.b.Replace(t.Context(), key, first, []byte("second"))
	require.NoError(t, err, "repeating a replace must succeed, because its response may have been lost")
	require.Equal(t, second, again)
	roundTrip(t, s, key, []byte("second"), second)
}

func (s suite) ranges(t *testing.T) {
	key, all := s.key(t, "ranges"), content(100_000)
	tag, err := s.b.PutNew(t.Context(), key, bucket.Bytes(all))
	require.NoError(t, err)
	for _, r := range []struct{ offset, length, available int }{
		{0, 1, 1}, {0, 100_000, 100_000}, {1, 99_999, 99_999}, {4096, 8192, 8192}, {99_999, 1, 1},
		{0, 100_001, 100_000}, {99_999, 2, 1}, {100_000, 1, 0}, {200_000, 10, 0},
	} {
		p := make([]byte, r.length)
		n, info, err := s.b.Get(t.Context(), key, p, int64(r.offset))
		if r.available < r.length {
			require.ErrorIs(t, err, io.ErrUnexpectedEOF, "%+v", r)
		} else {
			require.NoError(t, err, "%+v", r)
		}
		require.Equal(t, r.available, n, "%+v", r)
		if n > 0 {
			require.True(t, bytes.Equal(all[r.offset:r.offset+n], p[:n]), "%+v: wrong content", r)
		}
		require.EqualValues(t, len(all), info.Size, "%+v", r)
		require.Equal(t, tag, info.ETag, "%+v", r)
	}
}

func (s suite) missing(t *testing.T) {
	key := s.key(t, "missing")
	_, err := s.b.Head(t.Context(), key)
	require.ErrorIs(t, err, bucket.ErrNotFound)
	_, _, err = s.b.Get(t.Context(), key, make([]byte, 10), 0)
	require.ErrorIs(t, err, bucket.ErrNotFound)
	_, err = s.b.Replace(t.Context(), key, "0123456789abcdef0123456789abcdef", []byte("x"))
	// Amazon S3 responds with status 404, and SeaweedFS with 412.
	if !errors.Is(err, bucket.ErrChanged) && (err != nil || !s.tolerated.CreatesOnIfMatch) {
		require.ErrorIs(t, err, bucket.ErrNotFound)
	}
	require.NoError(t, s.b.Delete(t.Context(), key))
}

func (s suite) oneWins(t *testing.T) {
	for round := range 5 {
		key := s.key(t, fmt.Sprint("race-", round))
		var won atomic.Int32
		var writers sync.WaitGroup
		errs := make([]error, 16)
		for i := range errs {
			writers.Go(func() {
				_, errs[i] = s.b.PutNew(t.Context(), key, bucket.Bytes(fmt.Appendf(nil, "writer %d", i)))
				if errs[i] == nil {
					won.Add(1)
				}
			})
		}
		writers.Wait()
		require.EqualValues(t, 1, won.Load())
		winner := slices.Index(errs, nil)
		got, _, err := s.b.GetAll(t.Context(), key, 100)
		require.NoError(t, err)
		require.Equal(t, fmt.Sprintf("writer %d", winner), string(got))
		for i, err := range errs {
			if i != winner {
				require.ErrorIs(t, err, bucket.ErrExists)
			}
		}
	}
}

func (s suite) noneLost(t *testing.T) {
	const writers, each = 8, 5
	key := s.key(t, "list")
	_, err := s.b.Replace(t.Context(), key, "", []byte("start"))
	require.NoError(t, err)
	var all sync.WaitGroup
	errs := make([]error, writers)
	want := []string{"start"}
	for i := range writers {
		for n := range each {
			want = append(want, fmt.Sprintf("%d-%d", i, n))
		}
		all.Go(func() {
			for n := range each {
				if errs[i] = s.add(t.Context(), key, fmt.Sprintf("%d-%d", i, n)); errs[i] != nil {
					return
				}
			}
		})
	}
	all.Wait()
	require.Equal(t, make([]error, writers), errs)
	got, _, err := s.b.GetAll(t.Context(), key, 1000)
	require.NoError(t, err)
	require.ElementsMatch(t, want, strings.Fields(string(got)))
}

// add appends a word to an object with a compare-and-swap loop.
func (s suite) add(ctx context.Context, key, word string) error {
	for {
		old, info, err := s.b.GetAll(ctx, key, 1000)
		// The word is already present if an earlier Replace succeeded, its response was lost, and
		// another writer then replaced the object.
		if err != nil || slices.Contains(strings.Fields(string(old)), word) {
			return err
		}
		if _, err = s.b.Replace(ctx, key, info.ETag, fmt.Appendf(old, " %s", word)); !errors.Is(err, bucket.ErrChanged) {
			return err
		}
	}
}

func (s suite) canceled(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	key := s.key(t, "over")
	_, err := s.b.PutNew(ctx, key, bucket.Bytes([]byte("x")))
	require.ErrorIs(t, err, context.Canceled)
	_, err = s.b.Head(t.Context(), key)
	require.ErrorIs(t, err, bucket.ErrNotFound)
}

func (s suite) lists(t *testing.T) {
	var want, got []bucket.Object
	for _, name := range []string{"folder/a", "folder/b/c", "folder/d", "folders/e"} {
		key := s.key(t, name)
		_, err := s.b.PutNew(t.Context(), key, bucket.Bytes([]byte(name)))
		require.NoError(t, err)
		want = append(want, bucket.Object{Key: key, Size: int64(len(name))})
	}
	err := s.b.List(t.Context(), s.prefix+"folder", func(o bucket.Object) { got = append(got, o) })
	if _, ok := s.end.(bucket.Lister); !ok {
		require.ErrorIs(t, err, errors.ErrUnsupported)
		return
	}
	require.NoError(t, err)
	require.ElementsMatch(t, want[:3], got)
}
