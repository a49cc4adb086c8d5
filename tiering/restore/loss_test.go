package restore_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	mrand "math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
	"github.com/remora-storage/remora/tiering/browse"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// newPlace returns an empty in-memory disk for a volume with a key of its own.
func newPlace(t testing.TB) (snapshot.Place, *faultfs.FS) {
	fs := faultfs.New(mrand.New(mrand.NewPCG(1, 1)))
	require.NoError(t, errors.Join(fs.MkdirAll("disks", 0o755), disk.SyncDir(fs, "/")))
	return snapshot.Place{FS: fs, Disks: "disks", Tenant: "tenant", Volume: "copy-0", UID: "other", Group: 1,
		Keys: keysOf(t, bytes.Repeat([]byte{7}, 32)), Rand: rand.Reader, Logger: slog.New(slog.DiscardHandler)}, fs
}

// restoreAndMount restores the newest snapshot, and calls use with the new volume.
func (m *machine) restoreAndMount(place snapshot.Place, use func(*cachefs.FS)) {
	name, id, err := snapshot.CreateReplica(m.t.Context(), m.newest(), place)
	require.NoError(m.t, err)
	c := openClone(m.t, place, name, id)
	defer c.close()
	require.True(m.t, c.store.Filler.Complete())
	fs := c.own()
	defer fs.Close()
	use(fs)
}

func readFile(fs *cachefs.FS, name string) ([]byte, error) {
	a, err := fs.Lookup(meta.Root, name)
	if err != nil {
		return nil, err
	}
	data := make([]byte, a.Size)
	for at := 0; at < len(data) && err == nil; at += record.ChunkSize {
		_, err = fs.Read(&cachefs.Caller{}, a.Ino, uint64(at), data[at:min(at+record.ChunkSize, len(data))])
	}
	return data, err
}

// replace overwrites an object, or deletes it if content is nil.
func (m *machine) replace(key string, content []byte) {
	require.NoError(m.t, m.bucket.Delete(m.t.Context(), key))
	if content != nil {
		_, err := m.bucket.PutNew(m.t.Context(), key, bucket.Bytes(content))
		require.NoError(m.t, err)
	}
}

func flipped(object []byte, at int) []byte {
	object = bytes.Clone(object)
	object[at] ^= 1
	return object
}

// overwrittenFiles stores three snapshots of six files, so that older packs hold outdated
// versions of blocks. It returns the content of the files in the last snapshot.
func (m *machine) overwrittenFiles() map[string][]byte {
	m.cfg.PackBlocks = 16
	var inos []meta.Ino
	for i := range 6 {
		inos = append(inos, m.large(fmt.Sprint("f", i), 16*record.BlockSize-100))
	}
	for _, changed := range [][]int{nil, {0, 4}, {0, 2, 5}} {
		for _, i := range changed {
			m.overwrite(inos[i], 0, len(changed), 8)
		}
		_, err := m.try()
		require.NoError(m.t, err)
	}
	files := map[string][]byte{}
	for i := range inos {
		data, err := readFile(m.Volume(), fmt.Sprint("f", i))
		require.NoError(m.t, err)
		files[fmt.Sprint("f", i)] = data
	}
	return files
}

// TestUnreadablePack deletes and corrupts each pack in turn. Every byte that is not reported as
// lost must be right, and no outdated block may stand in for a lost one.
func TestUnreadablePack(t *testing.T) {
	end := faulty.New()
	m := newMachine(t, mrand.New(mrand.NewPCG(11, 53)), end)
	files, s, salvaged := m.overwrittenFiles(), m.newest(), 0
	for _, info := range s.Packs {
		key := volume.Pack(info.ID)
		good := bytes.Clone(end.Object(key))
		hasPages := slices.ContainsFunc(s.Pages, func(p pack.Page) bool { return p.Pack == info.ID })
		for _, bad := range [][]byte{nil, flipped(good, pack.HeadSize+40), flipped(good, len(good)-20)} {
			m.replace(key, bad)
			place, _ := newPlace(t)
			_, _, err := snapshot.CreateReplica(t.Context(), m.newest(), place)
			switch loss, ok := errors.AsType[*restore.DataLossError](err); {
			case ok:
				require.ErrorContains(t, err, key)
				require.Less(t, len(loss.Files), len(files))
				m.requireSalvage(place, files, loss)
				m.requireBrowsable(files, loss)
				salvaged++
			case err == nil: // the snapshot does not need the corrupt bytes
				place, _ = newPlace(t)
				m.requireSalvage(place, files, &restore.DataLossError{})
			default:
				require.ErrorIs(t, err, restore.ErrMetadataLost)
				require.True(t, hasPages)
			}
		}
		m.replace(key, good)
	}
	require.Greater(t, salvaged, 15)
}

func (m *machine) requireSalvage(place snapshot.Place, files map[string][]byte, announced *restore.DataLossError) {
	accepted := &restore.DataLossError{}
	place.AcceptDataLoss = func(loss *restore.DataLossError) { accepted = loss }
	m.restoreAndMount(place, func(fs *cachefs.FS) {
		require.Equal(m.t, announced.Files, accepted.Files)
		for name, want := range files {
			want = bytes.Clone(want)
			if i := indexOfLost(accepted, name); i >= 0 {
				for _, r := range accepted.Files[i].Ranges {
					clear(want[r.Offset:][:r.Length])
				}
				report, err := readFile(fs, snapshot.LossReport)
				require.NoError(m.t, err)
				require.Contains(m.t, string(report), fmt.Sprintf("\"/%s\" bytes %v", name, accepted.Files[i].Ranges[0]))
				_, err = fs.Lookup(meta.Root, name)
				require.Error(m.t, err, "an application must not find the file under its old name")
				name += snapshot.DamagedSuffix
			}
			got, err := readFile(fs, name)
			require.NoError(m.t, err, name)
			require.True(m.t, bytes.Equal(want, got), name)
		}
	})
}

func indexOfLost(loss *restore.DataLossError, name string) int {
	return slices.IndexFunc(loss.Files, func(f restore.LostFile) bool { return f.Links[0].Path == "/"+name })
}

// requireBrowsable reads the files as `remora bucket mount` does, and checks that exactly the
// affected files fail.
func (m *machine) requireBrowsable(files map[string][]byte, loss *restore.DataLossError) {
	source := m.source()
	b := browse.New(browse.Config{Catalogue: source})
	require.NoError(m.t, b.Read(m.t.Context(), pack.Snapshot{Number: m.newest().Number}, func(im cachefs.Image) error {
		for name, want := range files {
			got, err := readFile(cachefs.ReadOnly(im, source.Keys), name)
			if indexOfLost(loss, name) >= 0 {
				require.Error(m.t, err, name)
			} else if err == nil || len(loss.Causes) == 0 {
				require.True(m.t, bytes.Equal(want, got), name)
			} else {
				require.Fail(m.t, "an unaffected file is unreadable", "%s: %v", name, err)
			}
		}
		return nil
	}))
}

// TestRestoreResumesAfterPackIsPutBack checks that the data staged by a failed restore does not
// corrupt the next attempt.
func TestRestoreResumesAfterPackIsPutBack(t *testing.T) {
	end := faulty.New()
	m := newMachine(t, mrand.New(mrand.NewPCG(12, 53)), end)
	files := m.overwrittenFiles()
	key := volume.Pack(pack.ID{Upload: 3})
	good := bytes.Clone(end.Object(key))
	m.replace(key, nil)
	place, _ := newPlace(t)
	for range 2 {
		_, _, err := snapshot.CreateReplica(t.Context(), m.newest(), place)
		require.ErrorAs(t, err, new(*restore.DataLossError))
	}
	m.replace(key, good)
	m.requireSalvage(place, files, &restore.DataLossError{})
}

// TestSalvageUnusualFiles loses all content of a random volume, with hard links, names that
// leave no space for the suffix, names that are taken, and a file that is deleted but still open.
func TestSalvageUnusualFiles(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *mrand.Rand) {
		m := newMachine(t, rng, faulty.New())
		m.cfg.PackBlocks = 1
		m.steps(80)
		long := strings.Repeat("n", cachefs.MaxName)
		ino := m.large(long, 5000)
		_, err := m.Volume().Link(&cachefs.Caller{}, ino, meta.Root, "link")
		require.NoError(t, err)
		m.large("link"+snapshot.DamagedSuffix, 0)
		m.large(snapshot.LossReport, 0)
		m.large("deleted", 5000)
		require.NoError(t, m.Volume().Unlink(&cachefs.Caller{}, meta.Root, "deleted"))
		_, err = m.try()
		require.NoError(t, err)
		for _, info := range m.newest().Packs {
			if info.Blocks > 0 {
				m.replace(volume.Pack(info.ID), nil)
			}
		}
		place, _ := newPlace(t)
		place.AcceptDataLoss = func(*restore.DataLossError) {}
		m.restoreAndMount(place, func(fs *cachefs.FS) {
			replicationtest.DescribeFS(t, fs) // reads every file
			for _, name := range []string{"link" + snapshot.DamagedSuffix + ".2",
				long[len(snapshot.DamagedSuffix):] + snapshot.DamagedSuffix} {
				got, err := readFile(fs, name)
				require.NoError(t, err)
				require.Equal(t, make([]byte, 5000), got)
			}
			report, err := readFile(fs, snapshot.LossReport+".2")
			require.NoError(t, err)
			require.Contains(t, string(report), `"/link" bytes 0-4999`)
			require.NotContains(t, string(report), "deleted")
		})
	})
}

// TestSalvageBlockVolume checks that salvaging a block volume neither renames the disk file nor
// writes a loss report.
func TestSalvageBlockVolume(t *testing.T) {
	m := newMachine(t, mrand.New(mrand.NewPCG(16, 53)), faulty.New())
	m.cfg.PackBlocks = 8
	require.NoError(t, m.Volume().SetDiskType(t.Context(), "ext4"))
	m.chunks(meta.DiskName, 2)
	want, err := readFile(m.Volume(), meta.DiskName)
	require.NoError(t, err)
	_, err = m.try()
	require.NoError(t, err)
	m.replace(volume.Pack(pack.ID{Upload: 1}), nil)
	clear(want[:8*record.BlockSize])
	place, _ := newPlace(t)
	place.AcceptDataLoss = func(*restore.DataLossError) {}
	m.restoreAndMount(place, func(fs *cachefs.FS) {
		got, err := readFile(fs, meta.DiskName)
		require.NoError(t, err)
		require.True(t, bytes.Equal(want, got))
		_, err = fs.Lookup(meta.Root, snapshot.LossReport)
		require.Error(t, err)
	})
}
