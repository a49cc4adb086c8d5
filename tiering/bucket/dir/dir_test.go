package dir

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	mathrand "math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/buckettest"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/tiering/bucket"
)

func newDisk(t *testing.T) *faultfs.FS {
	fs := faultfs.New(mathrand.New(mathrand.NewPCG(1, 1)))
	require.NoError(t, errors.Join(fs.MkdirAll("/b", 0o700), disk.SyncDir(fs, "/")))
	return fs
}

func open(t *testing.T, fs disk.FS) *Store {
	s, err := Open(fs, "/b")
	require.NoError(t, err)
	return s
}

// contents returns all objects.
func contents(t *testing.T, s *Store) map[string]string {
	all := map[string]string{}
	objects, _, err := s.List(t.Context(), "", "")
	require.NoError(t, err)
	for _, o := range objects {
		text, _, err := bucket.New(s, bucket.Config{Patience: 1}).GetAll(t.Context(), o.Key, 1<<20)
		require.NoError(t, err)
		all[o.Key] = string(text)
	}
	return all
}

func put(t *testing.T, s *Store, key, text string) error {
	_, err := s.Overwrite(t.Context(), key, bucket.Bytes([]byte(text)))
	return err
}

func TestConformance(t *testing.T) { buckettest.Run(t, open(t, newDisk(t))) }

// TestPowerCuts crashes after every call that changes the disk, in every way. The bucket must then be as
// it was before or after the request, and as after it once the request has returned.
func TestPowerCuts(t *testing.T) {
	fs, rng := newDisk(t), mathrand.New(mathrand.NewPCG(2, 55))
	s, after := open(t, fs), map[string]string{}
	crash := func(allowed ...map[string]string) {
		for cut := faultfs.LoseAll; cut < faultfs.Cuts; cut++ {
			require.Contains(t, allowed, contents(t, open(t, fs.Image(rng, cut, nil))), cut)
		}
	}
	for i := range 40 {
		before, key := maps.Clone(after), []string{"a", "a/b", "a/b/c/d", "e/f"}[rng.IntN(4)]
		fs.Watch(&faultfs.Hooks{After: func(*faultfs.Op) { crash(before, after) }})
		if rng.IntN(3) == 0 {
			delete(after, key)
			require.NoError(t, s.Delete(t.Context(), key))
		} else {
			after[key] = strings.Repeat(fmt.Sprint(i), rng.IntN(3000))
			require.NoError(t, put(t, s, key, after[key]))
		}
		crash(after)
	}
}

// TestWhatIsVisibleIsDurable kills the server between a rename and its sync. A client that finds the object
// afterward takes it for stored.
func TestWhatIsVisibleIsDurable(t *testing.T) {
	fs, rng := newDisk(t), mathrand.New(mathrand.NewPCG(3, 55))
	var killed *faultfs.FS
	fs.Watch(&faultfs.Hooks{After: func(op *faultfs.Op) {
		if op.Kind == faultfs.Rename {
			killed = fs.Image(rng, faultfs.Killed, nil)
		}
	}})
	require.NoError(t, put(t, open(t, fs), "a/b", "text"))
	_, err := bucket.New(open(t, killed), bucket.Config{}).PutNew(t.Context(), "a/b", bucket.Bytes([]byte("text")))
	require.NoError(t, err)
	require.Equal(t, map[string]string{"a/b": "text"}, contents(t, open(t, killed.Image(rng, faultfs.LoseAll, nil))))
}

func TestFullDisk(t *testing.T) {
	fs := newDisk(t)
	s, large := open(t, fs), strings.Repeat("x", 100<<10)
	require.NoError(t, put(t, s, "a", large))
	fs.Limit(fs.Used() + 50<<10)
	require.ErrorIs(t, put(t, s, "a", large+"y"), bucket.ErrNoRoom)
	require.Equal(t, map[string]string{"a": large}, contents(t, s))
	require.NoError(t, s.Delete(t.Context(), "a"))
	require.NoError(t, put(t, s, "b", large))
}

func TestAFailedSyncStopsTheStore(t *testing.T) {
	fs := newDisk(t)
	s := open(t, fs)
	require.NoError(t, put(t, s, "a", "old"))
	fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
		return map[faultfs.Kind]error{faultfs.SyncDir: syscall.EIO}[op.Kind]
	}})
	require.ErrorIs(t, put(t, s, "b", "new"), bucket.ErrUnavailable)
	fs.Watch(nil)
	_, err := s.Head(t.Context(), "b")
	require.ErrorIs(t, err, bucket.ErrUnavailable)
	<-s.Failed()
}

func TestALostMountStopsTheStore(t *testing.T) {
	for errno, stops := range map[syscall.Errno]bool{syscall.ENOTCONN: true, syscall.ESTALE: true, syscall.EIO: false} {
		fs := newDisk(t)
		s := open(t, fs)
		require.NoError(t, put(t, s, "a", "old"))
		fs.Watch(&faultfs.Hooks{Before: func(*faultfs.Op) error { return errno }})
		_, err := s.Head(t.Context(), "a")
		require.ErrorIs(t, err, bucket.ErrUnavailable, errno)
		require.Equal(t, stops, s.Err() != nil, errno)
	}
}

func TestOnlyOneServer(t *testing.T) {
	fs := newDisk(t)
	first := open(t, fs)
	_, err := Open(fs, "/b")
	require.ErrorContains(t, err, "only one server")
	require.NoError(t, first.Close())
	open(t, fs)
}

func TestKeysStayInTheDirectory(t *testing.T) {
	s := open(t, newDisk(t))
	for _, key := range []string{"", ".", "..", "../lock", "a/../b", "/a", "a/", "a//b", "a+", "a\x00", strings.Repeat("a", 300)} {
		require.ErrorIs(t, put(t, s, key, "x"), ErrInvalidKey, key)
	}
	_, _, err := s.List(t.Context(), "..", "")
	require.ErrorIs(t, err, ErrInvalidKey)
}

func TestListingInPages(t *testing.T) {
	s := open(t, newDisk(t))
	var want, got []string
	for i := range PageSize + 50 {
		want = append(want, fmt.Sprintf("top/%d%s%d", i%7, []string{"/", "-", "/x/"}[i%3], i))
		require.NoError(t, put(t, s, want[i], ""))
	}
	require.NoError(t, put(t, s, "topmost/a", ""))
	require.NoError(t, bucket.New(s, bucket.Config{}).List(t.Context(), "top", func(o bucket.Object) { got = append(got, o.Key) }))
	require.Equal(t, slices.Sorted(slices.Values(want)), got)
}

// TestCorruptFiles checks that corrupt content is reported, and that a corrupt header hides no content.
func TestCorruptFiles(t *testing.T) {
	fs := newDisk(t)
	s := open(t, fs)
	b := bucket.New(s, bucket.Config{Patience: 100 * time.Millisecond, FirstPause: time.Millisecond, MaxPause: time.Millisecond})
	require.NoError(t, errors.Join(put(t, s, "a", "text"), put(t, s, "b", "text")))
	require.NoError(t, errors.Join(fs.Flip("/b/objects/a+", headerSize, 0), fs.Flip("/b/objects/b+", 9, 0)))
	_, _, err := b.GetAll(t.Context(), "a", 10)
	require.ErrorIs(t, err, bucket.ErrDamaged)
	text, info, err := b.GetAll(t.Context(), "b", 10)
	require.NoError(t, err)
	require.Equal(t, "text", string(text))
	_, err = b.Replace(t.Context(), "b", info.ETag, []byte("repaired"))
	require.NoError(t, err)
}

var goldenHeader = header{size: 4, sum: 0x0a0b0c0d, tag: [16]byte{1, 2, 15: 3}}

func TestGoldenHeader(t *testing.T) {
	require.Equal(t, "524d4f420100000004000000000000000d0c0b0a01020000000000000000000000000003922ff86e", hex.EncodeToString(goldenHeader.encode()))
	newer := goldenHeader.encode()[:36]
	newer[4]++
	_, err := decodeHeader(binary.LittleEndian.AppendUint32(newer, bucket.Sum(newer)))
	require.ErrorContains(t, err, "format 2")
}

func FuzzHeader(f *testing.F) {
	f.Add(goldenHeader.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if h, err := decodeHeader(b); err == nil {
			require.Equal(t, b, h.encode())
		}
	})
}
