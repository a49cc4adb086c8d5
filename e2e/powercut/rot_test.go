package powercut

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/replication/check"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
)

// TestBitRotExt4 and TestBitRotXFS corrupt bytes on the disk while the page cache holds the intact
// data in large pages. A scrub and `remora check` must both detect the corruption, and the repair
// after a scrub must reach the disk.
func TestBitRotExt4(t *testing.T) { rot(t, ext4) }

func TestBitRotXFS(t *testing.T) { rot(t, xfs) }

func rot(t *testing.T, fs fileSystem) {
	l := newLab(t, fs)
	m, err := fs.mount(l.empty, filepath.Join(l.dir, "mnt"), false)
	require.NoError(t, err)
	defer func() { require.NoError(t, m.unmount()) }()
	root, peer, keys := filepath.Join(m.dir, "node"), filepath.Join(l.dir, "peer"), filepath.Join(l.dir, "keys")
	require.NoError(t, os.MkdirAll(root, 0o700))
	h := replicationtest.NewHistory(t, l.rng, disk.OS, root)
	a, err := h.Volume().Create(&cachefs.Caller{}, meta.Root, "file", cachefs.Node{Mode: syscall.S_IFREG | 0o644})
	require.NoError(t, err)
	// Write half a chunk at a time, because some histories keep all content in their journal, whose
	// segments are small.
	for k := range uint64(6) {
		content := make([]byte, record.ChunkSize/2)
		_, _ = rand.Read(content)
		n, err := h.Volume().Write(&cachefs.Caller{}, a.Ino, k*record.ChunkSize/2, content, false)
		require.NoError(t, err)
		require.Len(t, content, n)
	}
	require.NoError(t, h.Sync())
	h.Stop()
	require.NoError(t, os.CopyFS(peer, os.DirFS(h.ReplicaDir())))
	require.NoError(t, os.MkdirAll(keys, 0o700))
	if h.Key() != nil {
		require.NoError(t, os.WriteFile(filepath.Join(keys, "v.key"), []byte(hex.EncodeToString(h.Key())+"\n"), 0o600))
	}
	image, err := os.OpenFile(l.empty, os.O_RDWR, 0)
	require.NoError(t, err)
	defer func() { require.NoError(t, image.Close()) }()

	s, other := openStore(t, h, h.ReplicaDir()), openStore(t, h, peer)
	require.Empty(t, s.Filler.Cached(), "reads on %s do not bypass the page cache", fs.name)
	require.NotEmpty(t, other.Filler.Cached(), "a store on tmpfs must report cached reads")
	scrub := func() (found []store.Want) {
		_, err := s.Scrubber.Scrub(t.Context(), nil, 0, func(w store.Want) error { found = append(found, w); return nil })
		require.NoError(t, err)
		return found
	}
	require.Empty(t, scrub())
	flipDiskBit(t, image, filepath.Join(h.ReplicaDir(), "arena"), record.ChunkSize+5*record.BlockSize)
	found := scrub()
	require.Len(t, found, 1, "the scrub missed the corruption on the disk")
	require.EqualValues(t, record.BlockSize, found[0].Bytes())
	good, err := other.Exporter.Export(found[0])
	require.NoError(t, err)
	filled, err := s.Filler.Fill(good)
	require.NoError(t, err)
	require.Equal(t, store.Filled{Healed: 1}, filled)
	_, err = s.Checkpoint()
	require.NoError(t, err)
	require.Empty(t, scrub(), "the repair did not reach the disk")
	require.NoError(t, s.Close())
	require.NoError(t, other.Close())

	look := func() check.Report {
		r, err := check.Run(context.Background(), check.Config{Dir: root, KeyDir: keys})
		require.NoError(t, err)
		return r
	}
	require.Empty(t, look().Findings)
	require.Empty(t, look().Notes)
	for _, file := range []string{filepath.Join(h.ReplicaDir(), "arena"), filepath.Join(h.DiskDir(), "superblock")} {
		flipDiskBit(t, image, file, 0)
		r := look()
		require.Len(t, r.Findings, 1, file)
		require.Equal(t, file, r.Findings[0].Path)
		flipDiskBit(t, image, file, 0) // undo the corruption
	}
}

// flipDiskBit flips one bit of a file's block directly in the disk image, while the page cache
// keeps the original data. A second call restores the bit.
func flipDiskBit(t *testing.T, image *os.File, path string, at int64) {
	t.Helper()
	f, err := os.Open(path)
	require.NoError(t, err)
	defer func() { require.NoError(t, f.Close()) }()
	before := inLargePages(t, f)
	where := int32(at / record.BlockSize)
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), fibmap, uintptr(unsafe.Pointer(&where)))
	require.Zero(t, errno)
	require.Positive(t, where, "%s at %d is not on the disk", path, at)
	b := make([]byte, 1)
	_, err = image.ReadAt(b, int64(where)*record.BlockSize)
	require.NoError(t, err)
	require.Equal(t, before[at]&^1, b[0]&^1, "FIBMAP returned the wrong block")
	b[0] ^= 1
	_, err = image.WriteAt(b, int64(where)*record.BlockSize)
	require.NoError(t, err)
	after := make([]byte, len(before))
	_, err = f.ReadAt(after, 0)
	require.NoError(t, err)
	require.True(t, bytes.Equal(before, after), "the page cache does not have %s", path)
}

const fibmap = 1 // FIBMAP in linux/fs.h, which maps a file block to a disk block

// inLargePages reads a file into the largest possible page cache pages, and returns the content.
// Such pages are larger than an arena slot, and the kernel can only evict a page as a whole.
func inLargePages(t *testing.T, f *os.File) []byte {
	t.Helper()
	info, err := f.Stat()
	require.NoError(t, err)
	require.NoError(t, f.Sync())
	require.NoError(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
	m, err := unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
	require.NoError(t, err)
	_ = unix.Madvise(m, unix.MADV_HUGEPAGE) // a kernel without huge pages uses small pages
	b := bytes.Clone(m)
	require.NoError(t, unix.Munmap(m))
	return b
}

// openStore opens the store of a stopped replica. The directory is the replica's own or a file copy
// of it.
func openStore(t *testing.T, h *replicationtest.History, dir string) *store.Store {
	t.Helper()
	super, err := diskdir.InspectSuper(disk.OS, dir)
	require.NoError(t, err)
	state, err := super.Replica()
	require.NoError(t, err)
	cfg := store.Config{FS: disk.OS, Dir: dir, Checkpoint: state.Checkpoint, Rand: rand.Reader, Logger: slog.New(slog.DiscardHandler)}
	if h.Key() != nil {
		cfg.Keys, err = seal.New(h.Key(), "tenant")
		require.NoError(t, err)
	}
	s, err := store.Open(cfg)
	require.NoError(t, err)
	at, err := s.EndReplay()
	require.NoError(t, err)
	require.NoError(t, s.Reclaimer.Reclaim(at.Index, false))
	return s
}
