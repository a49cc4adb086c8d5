package sidecar

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/internal/failure"
	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/sidecar/status"
)

// serve opens the volume as a sidecar does, but without a mount. The function end closes everything
// and must be called even after an error.
func (p *testNode) serve(now func() time.Time) (v *volume, end func(), err error) {
	cfg := p.config()
	cfg.now = now
	s := startSidecar(p.t, cfg)
	v = s.volumes[0]
	v.client = &holder.Client{SessionID: 7, State: holder.Fresh}
	err = v.openReplica(p.t.Context())
	return v, func() {
		closed := v.closeReplica()
		if err == nil {
			require.NoError(p.t, closed)
		}
		require.NoError(p.t, s.disks.Close())
	}, err
}

// put writes a file that is filled with the byte b, and syncs it.
func (p *testNode) put(v *volume, name string, size int, b byte) {
	a, err := v.fs.Lookup(meta.Root, name)
	if err != nil {
		a, err = v.fs.Create(&cachefs.Caller{}, meta.Root, name, cachefs.Node{Mode: syscall.S_IFREG | 0o600})
	}
	require.NoError(p.t, err)
	for off := 0; off < size; off += 500_000 {
		_, err = v.fs.Write(&cachefs.Caller{}, a.Ino, uint64(off), bytes.Repeat([]byte{b}, min(500_000, size-off)), false)
		require.NoError(p.t, err)
	}
	require.NoError(p.t, v.fs.Sync(p.t.Context(), &cachefs.Caller{}))
}

// get reads a file and checks that it is filled with the byte b.
func (p *testNode) get(v *volume, name string, size int, b byte) error {
	a, err := v.fs.Lookup(meta.Root, name)
	require.NoError(p.t, err, name)
	require.EqualValues(p.t, size, a.Size)
	got := make([]byte, size)
	for off := 0; off < size; {
		n, err := v.fs.Read(&cachefs.Caller{}, a.Ino, uint64(off), got[off:])
		if err != nil {
			return err
		}
		require.NotZero(p.t, n, name)
		off += n
	}
	require.Equal(p.t, bytes.Repeat([]byte{b}, size), got, name)
	return nil
}

// These are the sizes of the test files. The file "old" is written before the last checkpoint. The
// others are written after it and span several journal segments.
const oldSize, bulkSize, smallSize, newSize = 2_500_000, 1_500_000, 100, 9000

func (p *testNode) populate() (img image, replica string) {
	v, end, err := p.serve(time.Now)
	require.NoError(p.t, err)
	p.put(v, "old", oldSize, 1)
	end()
	v, end, err = p.serve(time.Now)
	require.NoError(p.t, err)
	p.put(v, "bulk", bulkSize, 2)
	p.put(v, "small", smallSize, 3)
	p.put(v, "new", newSize, 4)
	p.put(v, "more", bulkSize, 5)
	// Wait until all records are applied, because the files are not copied atomically. There is
	// nothing to recover.
	_, err = v.group.Recover(p.t.Context())
	require.NoError(p.t, err)
	img = takeImage(p.t, filepath.Join(p.dir, "disks"))
	m := v.binding.Object().Members[0]
	end()
	return img, filepath.Join(m.Disk, "replicas", m.Replica)
}

func (p *testNode) requireAllFiles(v *volume) {
	require.NoError(p.t, p.get(v, "old", oldSize, 1))
	require.NoError(p.t, p.get(v, "bulk", bulkSize, 2))
	require.NoError(p.t, p.get(v, "small", smallSize, 3))
	require.NoError(p.t, p.get(v, "new", newSize, 4))
	require.NoError(p.t, p.get(v, "more", bulkSize, 5))
}

// image holds the contents of all files below a directory, by relative path.
type image map[string][]byte

// takeImage copies a directory into an image. It retries if a file vanishes, because the journal
// may rename a segment during the copy.
func takeImage(t *testing.T, dir string) image {
	for try := 0; ; try++ {
		img, err := copyFiles(dir)
		if err == nil {
			return img
		}
		require.ErrorIs(t, err, fs.ErrNotExist)
		require.Less(t, try, 100, "files of %s keep vanishing", dir)
	}
}

func copyFiles(dir string) (image, error) {
	img := image{}
	return img, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		rel, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		img[rel], err = os.ReadFile(path)
		return err
	})
}

func (i image) put(t *testing.T, dir string) {
	require.NoError(t, os.RemoveAll(dir))
	for name := range i {
		i.putFile(t, dir, name)
	}
}

func (i image) putFile(t *testing.T, dir, name string) {
	require.NoError(t, os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, name), i[name], 0o600))
}

// find returns the lexically first file name that matches pattern.
func (i image) find(t *testing.T, pattern string) (found string) {
	for name := range i {
		ok, err := filepath.Match(pattern, name)
		require.NoError(t, err)
		if ok && (found == "" || name < found) {
			found = name
		}
	}
	require.NotEmpty(t, found, pattern)
	return found
}

// fullSegment returns the first journal segment that holds a large amount of data, which means that
// later segments exist.
func (i image) fullSegment() (found string) {
	for name, b := range i {
		if filepath.Ext(name) == ".seg" && len(b)-bytes.Count(b, []byte{0}) > 400_000 && (found == "" || name < found) {
			found = name
		}
	}
	return found
}

// requireUnchanged fails the test if a file that the volume needs differs between i and o. It
// ignores spare journal segments and Pebble's MANIFEST files, which are created and deleted
// routinely.
func (i image) requireUnchanged(t *testing.T, o image) {
	for name, b := range i {
		// A spare segment has no header.
		base, waits := filepath.Base(name), len(b) > 8 && bytes.Equal(b[:8], make([]byte, 8))
		if base != "superblock" && base != "arena" && filepath.Ext(name) != ".sst" && (filepath.Ext(name) != ".seg" || waits) {
			continue
		}
		require.True(t, bytes.Equal(b, o[name]), "%s was changed", name)
	}
}

// repair restores the files that differ from the image, and removes extra files.
func (i image) repair(t *testing.T, dir string, damaged image) {
	for name, b := range i {
		if c, ok := damaged[name]; !ok || !bytes.Equal(b, c) {
			i.putFile(t, dir, name)
		}
	}
	for name := range damaged {
		if _, ok := i[name]; !ok {
			require.NoError(t, os.Remove(filepath.Join(dir, name)))
		}
	}
}

// TestBadFilesAreRejectedWithoutChanges checks that a journal, metadata or arena that is corrupt,
// truncated, incomplete, of a newer version or from another volume is rejected. The error must name
// the problem, the location and the fix. No file may be modified, and all data must be readable
// once the fault is undone.
func TestBadFilesAreRejectedWithoutChanges(t *testing.T) {
	p, q := newTestNode(t), newTestNode(t)
	img, replica := p.populate()
	other, otherReplica := q.populate()
	dir := filepath.Join(p.dir, "disks")
	path := func(name string) string { return filepath.Join(dir, name) }
	change := func(name string, edit func(b []byte) []byte) func() {
		return func() { require.NoError(t, os.WriteFile(path(name), edit(bytes.Clone(img[name])), 0o600)) }
	}
	flip := func(name string, at ...int) func() {
		return change(name, func(b []byte) []byte {
			for _, off := range at {
				b[off] ^= 1
			}
			return b
		})
	}
	cut := func(name string, n int) func() { return change(name, func(b []byte) []byte { return b[:n] }) }
	remove := func(name string) func() { return func() { require.NoError(t, os.RemoveAll(path(name))) } }
	take := func(name, from string) func() { return change(name, func([]byte) []byte { return other[from] }) }
	newer := func(name string) func() { return change(name, newerSuperblock) }
	in := func(pattern string) string { return img.find(t, replica+"/"+pattern) }
	segment, super, manifest, sst := img.fullSegment(), in("superblock"), in("meta/MANIFEST-*"), in("meta/*.sst")
	for name := range img { // find the newest MANIFEST, which is the one in use
		if ok, _ := filepath.Match(replica+"/meta/MANIFEST-*", name); ok && name > manifest {
			manifest = name
		}
	}
	const fix = "remora check"
	for _, c := range []struct {
		what     string
		do       func()
		state    string
		wantText []string
	}{
		{"journal: a flipped bit in an acknowledged record", flip(segment, 300_000), status.Damaged, []string{filepath.Base(segment), "checksum mismatch", "synced up to", fix}},
		{"journal: a segment is truncated", cut(segment, 100_000), status.Damaged, []string{filepath.Base(segment), fix}},
		{"journal: a segment is empty", cut(segment, 0), status.Damaged, []string{filepath.Base(segment), fix}},
		{"journal: a segment is missing", remove(segment), status.Damaged, []string{"journal", fix}},
		{"journal: the directory is missing", remove("disk-0/journal"), status.Damaged, []string{"needs the journal from", fix}},
		{"journal: a segment of another volume", take(segment, other.find(t, "disk-0/journal/*.seg")), status.Failed,
			[]string{filepath.Base(segment), "disk ID is", "another disk directory", fix}},
		{"disk: the superblock is corrupt", flip("disk-0/superblock", 100, 4196), status.Damaged, []string{path("disk-0/superblock"), "superblock is corrupt", fix}},
		{"disk: the superblock is truncated", cut("disk-0/superblock", 100), status.Damaged, []string{path("disk-0/superblock"), "no superblock", fix}},
		{"disk: the superblock is missing", remove("disk-0/superblock"), status.Failed, []string{path("disk-0"), "refusing to replace it with an empty one"}},
		{"disk: the superblock of another volume", take("disk-0/superblock", "disk-0/superblock"), status.Failed, []string{"disk ID is", fix}},
		{"disk: a newer version", newer("disk-0/superblock"), status.Damaged, []string{"version 99", "use the version that wrote it, or a newer one"}},
		{"replica: the superblock is corrupt", flip(super, 100, 4196), status.Damaged, []string{path(super), "superblock is corrupt", fix}},
		{"replica: the superblock is missing", remove(super), status.Damaged, []string{path(replica), "has no superblock", fix}},
		{"replica: the superblock of another volume", take(super, otherReplica+"/superblock"), status.Damaged, []string{"is a copy of replica", fix}},
		{"replica: a newer version", newer(super), status.Damaged, []string{"version 99", "use the version that wrote it, or a newer one"}},
		{"replica: the directory is missing", remove(replica), status.Damaged, []string{path(replica), "has no superblock", fix}},
		{"metadata: the MANIFEST is corrupt", flip(manifest, 30), status.Damaged, []string{filepath.Base(manifest), fix}},
		{"metadata: the MANIFEST is empty", cut(manifest, 0), status.Damaged, []string{filepath.Base(manifest), fix}},
		{"metadata: the MANIFEST is missing", remove(manifest), status.Damaged, []string{filepath.Base(manifest), fix}},
		{"metadata: a table is corrupt", flip(sst, 300), status.Damaged, []string{"encrypted file is corrupt", fix}},
		{"metadata: a table is truncated", cut(sst, 300), status.Damaged, []string{filepath.Base(sst), fix}},
		{"metadata: a table is missing", remove(sst), status.Damaged, []string{"000004", fix}},
		{"metadata: a table of another volume", take(sst, other.find(t, otherReplica+"/meta/*.sst")), status.Damaged, []string{"metadata", fix}},
		{"metadata: the directory is missing", remove(replica + "/meta"), status.Damaged, []string{path(replica), "does not exist", fix}},
		{"metadata: a newer version", func() {
			require.NoError(t, os.Rename(path(in("meta/marker.format-version.*")), path(replica+"/meta/marker.format-version.000999.999")))
		}, status.Failed, []string{path(replica), "version 999", "use the version of remora that wrote it, or a newer one"}},
		{"arena: the file is missing", remove(replica + "/arena"), status.Damaged, []string{path(replica + "/arena"), "is missing", fix}},
		{"arena: the file is truncated", cut(replica+"/arena", 4096), status.Damaged, []string{path(replica + "/arena"), "was truncated", fix}},
	} {
		img.put(t, dir)
		c.do()
		damaged := takeImage(t, dir)
		v, end, err := p.serve(time.Now)
		err = v.withCheckAdvice(err)
		end()
		require.Error(t, err, c.what)
		require.Equal(t, c.state, failure.State(err), "%s: %v", c.what, err)
		for _, text := range c.wantText {
			require.ErrorContains(t, err, text, c.what)
		}
		damaged.requireUnchanged(t, takeImage(t, dir))
		img.repair(t, dir, damaged)
		v, end, err = p.serve(time.Now)
		require.NoError(t, err, "%s, after the repair", c.what)
		if strings.HasPrefix(c.what, "arena") {
			// The journal was replayed without the data that it stores in the arena, so its last
			// batch was discarded as torn.
			require.NoError(t, p.get(v, "old", oldSize, 1))
		} else {
			p.requireAllFiles(v)
		}
		end()
	}
}

// newerSuperblock raises the format version in both copies of a superblock.
func newerSuperblock(b []byte) []byte {
	table := crc32.MakeTable(crc32.Castagnoli)
	for off := 0; off < len(b); off += 4096 {
		c := b[off : off+4096]
		c[8] = 99
		n := binary.LittleEndian.Uint32(c[20:])
		binary.LittleEndian.PutUint32(c[28:], crc32.Update(crc32.Checksum(c[:28], table), table, c[32:32+n]))
	}
	return b
}

// TestForeignArena checks that reads never return blocks from another volume's arena.
func TestForeignArena(t *testing.T) {
	p, q := newTestNode(t), newTestNode(t)
	img, replica := p.populate()
	other, otherReplica := q.populate()
	dir := filepath.Join(p.dir, "disks")
	img.put(t, dir)
	require.NoError(t, os.WriteFile(filepath.Join(dir, replica, "arena"), other[otherReplica+"/arena"], 0o600))
	v, end, err := p.serve(time.Now)
	require.NoError(t, err)
	require.ErrorIs(t, p.get(v, "old", oldSize, 1), store.ErrCorrupt)
	require.NoError(t, p.get(v, "new", newSize, 4), "data in the journal is replayed into the arena")
	end()
}

// TestReadOnlyDisk checks that a read-only disk is rejected, and is served once it is writable
// again.
func TestReadOnlyDisk(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: a directory is mounted read-only")
	}
	p := newTestNode(t)
	img, _ := p.populate()
	dir := filepath.Join(p.dir, "disks")
	img.put(t, dir)
	require.NoError(t, unix.Mount(dir, dir, "", unix.MS_BIND, ""))
	require.NoError(t, unix.Mount("", dir, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	_, err := p.settings().withDefaults()
	require.NoError(t, unix.Unmount(dir, unix.MNT_DETACH))
	require.ErrorContains(t, err, "--disks "+dir+": is not writable")
	require.ErrorContains(t, err, "read-only file system")
	require.Equal(t, img, takeImage(t, dir))
	v, end, err := p.serve(time.Now)
	require.NoError(t, err)
	p.requireAllFiles(v)
	end()
}

// TestClockSetBack checks that no ordering on disk depends on the clock. File times may go
// backward, but log indexes, epochs and file contents do not.
func TestClockSetBack(t *testing.T) {
	p := newTestNode(t)
	at := time.Date(2031, 2, 3, 4, 5, 6, 7, time.UTC)
	applied, epoch := uint64(0), int64(0)
	for round, back := range []time.Duration{0, time.Hour, 20 * 365 * 24 * time.Hour, 70 * 365 * 24 * time.Hour} {
		now := at.Add(-back)
		v, end, err := p.serve(func() time.Time { return now })
		require.NoError(t, err, now)
		if round > 0 {
			require.NoError(t, p.get(v, "file", oldSize, byte(round)))
		}
		p.put(v, "file", oldSize, byte(round+1))
		a, err := v.fs.Lookup(meta.Root, "file")
		require.NoError(t, err)
		require.Equal(t, meta.TimeOf(now), a.Mtime)
		at := v.group.Status()
		require.Greater(t, uint64(at.Committed), applied)
		require.Greater(t, int64(v.binding.Object().Epoch), epoch)
		applied, epoch = uint64(at.Committed), int64(v.binding.Object().Epoch)
		if round%2 == 0 { // simulate a crash: the next round starts from this image
			_, err = v.group.Recover(t.Context()) // only waits until all records are applied
			require.NoError(t, err)
			img := takeImage(t, filepath.Join(p.dir, "disks"))
			end()
			img.put(t, filepath.Join(p.dir, "disks"))
			continue
		}
		end()
	}
}

// TestTwoProcesses checks that a second process fails to open a locked disk directory, names the
// directory in its error and modifies nothing.
func TestTwoProcesses(t *testing.T) {
	t.Parallel() // the second process waits several seconds for the lock
	p := newTestNode(t)
	v, end, err := p.serve(time.Now)
	require.NoError(t, err)
	p.put(v, "file", newSize, 1)
	_, err = v.group.Recover(t.Context()) // only waits until all records are applied
	require.NoError(t, err)
	require.NoError(t, v.group.Checkpoint(t.Context())) // leaves the first process nothing to write
	before := takeImage(t, filepath.Join(p.dir, "disks"))
	_, endSecond, err := p.serve(time.Now)
	endSecond()
	require.ErrorIs(t, err, diskdir.ErrInUse)
	require.ErrorContains(t, err, filepath.Join(p.dir, "disks", "disk-0"))
	before.requireUnchanged(t, takeImage(t, filepath.Join(p.dir, "disks")))
	p.put(v, "file", newSize, 2)
	end()
	v, end, err = p.serve(time.Now)
	require.NoError(t, err)
	require.NoError(t, p.get(v, "file", newSize, 2))
	end()
}
