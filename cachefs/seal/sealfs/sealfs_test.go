package sealfs

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/seal"
)

func keys(t testing.TB, b byte) *seal.Keys {
	k, err := seal.New(bytes.Repeat([]byte{b}, seal.KeySize), "tenant")
	require.NoError(t, err)
	return k
}

func write(t testing.TB, fs vfs.FS, name string, pieces ...int) []byte {
	f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	var all []byte
	for i, n := range pieces {
		p := bytes.Repeat([]byte{byte(i + 1)}, n)
		all = append(all, p...)
		_, err := f.Write(p)
		require.NoError(t, err)
		if i%2 == 1 {
			require.NoError(t, f.Sync())
		}
	}
	require.NoError(t, f.Close())
	return all
}

func TestReadBack(t *testing.T) {
	mem := vfs.NewMem()
	fs := New(mem, keys(t, 1), rand.Reader)
	want := write(t, fs, "f", 10, 20_000, 3, 70_000, 1)
	f, err := fs.Open("f")
	require.NoError(t, err)
	got, err := io.ReadAll(f)
	require.NoError(t, err)
	require.Equal(t, want, got)
	info, err := fs.Stat("f")
	require.NoError(t, err)
	require.EqualValues(t, len(want), info.Size())
	for _, off := range []int{0, 9, 10, 16383, 20_000, len(want) - 1} {
		b := make([]byte, 100)
		n, err := f.ReadAt(b, int64(off))
		require.Equal(t, want[off:off+n], b[:n])
		require.True(t, n == 100 || errors.Is(err, io.EOF))
	}
	raw, err := mem.Open("f")
	require.NoError(t, err)
	disk, err := io.ReadAll(raw)
	require.NoError(t, err)
	require.NotContains(t, string(disk), string(bytes.Repeat([]byte{2}, 32)), "content is on the disk in the clear")
}

// TestOpeningATable checks that opening a table reads only its ends, unless a sync has left a short
// frame in the middle.
func TestOpeningATable(t *testing.T) {
	const size = 100 * frameBytes
	for _, c := range []struct {
		pieces []int
		listed int // frames whose location is kept in memory
	}{
		{[]int{1}, 1}, {[]int{size - 1}, 1}, {[]int{size}, 1}, {[]int{size + 1}, 1},
		{[]int{size, 5, size}, 201}, {[]int{size, frameBytes - 1, size + 1}, 202},
	} {
		fs := New(vfs.NewMem(), keys(t, 1), rand.Reader)
		want := write(t, fs, "1.sst", c.pieces...)
		raw, err := fs.FS.Open("1.sst")
		require.NoError(t, err)
		r, err := fs.reader(raw, "1.sst")
		require.NoError(t, err)
		require.Len(t, r.frames, c.listed, "pieces %v", c.pieces)
		for _, off := range []int{0, len(want) / 3, len(want) - 1} {
			got := make([]byte, len(want)+1)
			n, err := r.ReadAt(got, int64(off))
			require.ErrorIs(t, err, io.EOF)
			require.True(t, bytes.Equal(want[off:], got[:n]), "pieces %v, offset %d", c.pieces, off)
		}
	}
}

// countingFile counts the bytes that are read from a file.
type countingFile struct {
	vfs.File
	bytes int
}

func (f *countingFile) ReadAt(p []byte, off int64) (int, error) {
	f.bytes += len(p)
	return f.File.ReadAt(p, off)
}

func TestSmallReadsReadEachFrameOnce(t *testing.T) {
	fs := New(vfs.NewMem(), keys(t, 1), rand.Reader)
	want := write(t, fs, "f", 30_000, 70_000)
	raw, err := fs.FS.Open("f")
	require.NoError(t, err)
	counted := &countingFile{File: raw}
	r, err := fs.reader(counted, "f")
	require.NoError(t, err)
	got := make([]byte, len(want))
	for off := 0; off < len(want); off += 500 {
		_, err := r.ReadAt(got[off:off+500], int64(off))
		require.NoError(t, err)
	}
	require.Equal(t, want, got)
	require.Less(t, counted.bytes, len(want)*11/10)
}

// TestEveryFlipIsFound checks that corrupting any byte of a file causes an error or a short read,
// and never wrong data.
func TestEveryFlipIsFound(t *testing.T) {
	mem := vfs.NewMem()
	fs := New(mem, keys(t, 1), rand.Reader)
	want := write(t, fs, "f", 100, 200, 50)
	raw, err := mem.OpenReadWrite("f", vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	disk, err := io.ReadAll(raw)
	require.NoError(t, err)
	for i := range disk {
		if i >= 9 && i < 16 {
			continue // reserved header bytes
		}
		b := []byte{disk[i] ^ 0x40}
		_, err := raw.WriteAt(b, int64(i))
		require.NoError(t, err)
		if f, err := fs.Open("f"); err == nil {
			got, err := io.ReadAll(f)
			if err == nil {
				require.Less(t, len(got), len(want), "byte %d", i)
				require.True(t, bytes.HasPrefix(want, got), "byte %d", i)
			}
		}
		_, err = raw.WriteAt(disk[i:i+1], int64(i))
		require.NoError(t, err)
	}
	_, err = New(mem, keys(t, 2), rand.Reader).Open("f")
	require.NoError(t, err, "the key is not needed to find the frames")
	f, err := New(mem, keys(t, 2), rand.Reader).Open("f")
	require.NoError(t, err)
	_, err = io.ReadAll(f)
	require.ErrorIs(t, err, ErrCorrupt)
}

// TestUnsyncedLog checks that a zeroed WAL file reads as empty. Pebble creates that file although
// the WAL is disabled, and never syncs it, so a power cut may persist its size without its data.
func TestUnsyncedLog(t *testing.T) {
	mem := vfs.NewMem()
	for _, name := range []string{"000002.log", "000003.sst"} {
		f, err := mem.Create(name, vfs.WriteCategoryUnspecified)
		require.NoError(t, err)
		_, err = f.Write(make([]byte, headerSize))
		require.NoError(t, err)
	}
	fs := New(mem, keys(t, 1), rand.Reader)
	f, err := fs.Open("000002.log")
	require.NoError(t, err)
	b, err := io.ReadAll(f)
	require.NoError(t, err)
	require.Empty(t, b)
	_, err = fs.Open("000003.sst")
	require.ErrorIs(t, err, ErrCorrupt)
}

// TestPebble writes, compacts and reopens a Pebble database on an encrypted file system.
func TestPebble(t *testing.T) {
	mem := vfs.NewMem()
	fs := New(mem, keys(t, 1), rand.Reader)
	open := func() *pebble.DB {
		db, err := pebble.Open("db", &pebble.Options{FS: fs, DisableWAL: true, MemTableSize: 64 << 10, FormatMajorVersion: pebble.FormatNewest})
		require.NoError(t, err)
		return db
	}
	db := open()
	for i := range 20_000 {
		require.NoError(t, db.Set(fmt.Appendf(nil, "key-%06d", i), bytes.Repeat([]byte{byte(i)}, 50), pebble.NoSync))
	}
	require.NoError(t, db.Flush())
	require.NoError(t, db.Compact(t.Context(), []byte("a"), []byte("z"), false))
	require.NoError(t, db.Close())
	db = open()
	for i := range 20_000 {
		v, closer, err := db.Get(fmt.Appendf(nil, "key-%06d", i))
		require.NoError(t, err)
		require.Equal(t, bytes.Repeat([]byte{byte(i)}, 50), v)
		require.NoError(t, closer.Close())
	}
	require.NoError(t, db.Close())
}
