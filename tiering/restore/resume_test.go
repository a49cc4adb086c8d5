package restore_test

import (
	"context"
	"errors"
	mrand "math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/tiering/upload"
)

// chunks creates a file with 8 blocks in each of n chunks.
func (m *machine) chunks(name string, n int) meta.Ino {
	ino := m.large(name, 0)
	for chunk := range n {
		m.overwrite(ino, chunk, 0, 8)
	}
	return ino
}

// overwrite writes n incompressible blocks.
func (m *machine) overwrite(ino meta.Ino, chunk, first, n int) {
	data := make([]byte, n*record.BlockSize)
	_, _ = m.noise.Read(data)
	at := uint64(chunk*record.ChunkSize + first*record.BlockSize)
	_, err := m.Volume().Write(&cachefs.Caller{}, ino, at, data, false)
	require.NoError(m.t, err)
}

// try uploads a snapshot of the idle volume.
func (m *machine) try() (pack.Snapshot, error) {
	return snapshot.Create(m.t.Context(), m.cfg, m.Group(), func(context.Context) error { return m.Sync() })
}

// uploadedBlocks uploads a snapshot, checks that it restores bit-identically, and returns the
// number of blocks uploaded for it.
func (m *machine) uploadedBlocks() (blocks int) {
	s, err := m.try()
	require.NoError(m.t, err)
	return m.sent(s)
}

func (m *machine) sent(s pack.Snapshot) (blocks int) {
	want, err := m.Group().Store().Digest(m.t.Context())
	require.NoError(m.t, err)
	c := restoreTo(m.t, mrand.New(m.noise), m.bucket, m.Key(), m.Key(), s.Number, original)
	defer c.close()
	require.Equal(m.t, want, c.digest())
	for _, p := range m.newest().Packs {
		if p.ID.Upload == s.Number {
			blocks += p.Blocks
		}
	}
	return blocks
}

func (m *machine) newest() *restore.Snapshot {
	s, err := restore.Find(m.t.Context(), m.source(), 0)
	require.NoError(m.t, err)
	return s
}

// image returns a copy of the disk that includes all writes.
func (m *machine) image() *faultfs.FS {
	require.NoError(m.t, m.Sync())
	return m.Wreck(faultfs.KeepAll)
}

// moveTo starts the next owner on another disk.
func (m *machine) moveTo(fs *faultfs.FS) {
	m.Stop()
	m.Move(fs, m.Root())
	m.cfg.FS, m.cfg.Store = fs, m.Group().Store().Exporter
}

// TestOnlyChanges checks that only changed blocks are uploaded, even if another owner took the
// previous snapshot.
func TestOnlyChanges(t *testing.T) {
	m := newMachine(t, mrand.New(mrand.NewPCG(6, 53)), faulty.New())
	ino := m.chunks("file", 6)
	require.Equal(t, 48, m.uploadedBlocks())
	s, err := m.try()
	require.NoError(t, err)
	require.Zero(t, s.Sent, "nothing has changed")
	m.overwrite(ino, 5, 1, 1)
	require.Equal(t, 1, m.uploadedBlocks())

	m.overwrite(ino, 2, 3, 2)
	m.moveTo(m.image())
	m.overwrite(ino, 5, 2, 1)
	require.Equal(t, 3, m.uploadedBlocks(), "changes of both the old and the new owner")
	m.cfg.Full = true
	require.Equal(t, 48, m.uploadedBlocks())
}

// filling is a replica that is backed by the store of a clone.
type filling struct {
	healing
	*clone
}

func (f filling) Store() *store.Store { return f.store }

func (f filling) Freeze(_ context.Context, fixed func() (store.Label, error)) (*store.Frozen, error) {
	label, err := fixed()
	require.NoError(f.t, errors.Join(err, f.save()))
	return f.store.Freezer.Freeze(label)
}

// TestEmptyReplica checks that a replica without data fetches only the changed chunks for an
// automatic snapshot, and all chunks for a requested one.
func TestEmptyReplica(t *testing.T) {
	m := newMachine(t, mrand.New(mrand.NewPCG(6, 53)), faulty.New())
	ino := m.chunks("file", 6)
	m.uploadedBlocks()
	m.moveTo(m.image())
	m.overwrite(ino, 4, 2, 1)
	other := m.cfg // the replica gets its metadata through a second bucket
	m.bucket = newBucket(faulty.New())
	m.cfg.Bucket = m.bucket
	m.uploadedBlocks()
	empty := install(t, mrand.New(m.noise), m.newest(), m.Key(), original)
	defer empty.close()
	m.bucket = other.Bucket
	var fetched []uint64
	fetch := func(ino meta.Ino, chunk uint64, first, n uint32) error {
		fetched = append(fetched, chunk)
		w, err := empty.store.Filler.Want(ino, chunk, first, n)
		require.NoError(t, err)
		c, err := m.Group().Store().Exporter.Export(w)
		require.NoError(t, err)
		_, err = empty.store.Filler.Fill(c)
		return err
	}
	uploadedBlocks := func(automatic bool) int {
		other.Automatic = automatic
		s, err := snapshot.Create(t.Context(), other, filling{healing{m.Group(), fetch}, empty},
			func(context.Context) error { return nil })
		require.NoError(t, err)
		return m.sent(s)
	}
	require.Equal(t, 1, uploadedBlocks(true))
	require.Equal(t, []uint64{4}, fetched)
	require.Zero(t, uploadedBlocks(false))
	require.Len(t, fetched, 6)
}

// TestLostRecords continues the volume from older disk images, so that the bucket has blocks from a
// lost history, and also interrupts uploads. Each snapshot must match the volume exactly.
func TestLostRecords(t *testing.T) {
	longtest.Skip(t)
	eachSeed(t, func(t *testing.T, rng *mrand.Rand) {
		end := newCrashingEndpoint()
		m := newMachine(t, rng, end)
		ino := m.chunks("file", 3)
		write := func() {
			for range 1 + rng.IntN(4) {
				m.overwrite(ino, rng.IntN(4), rng.IntN(8), 1+rng.IntN(3))
			}
		}
		m.uploadedBlocks()
		for range 4 {
			write()
			older := m.image()
			if rng.IntN(3) == 0 {
				m.moveTo(m.image())
			}
			write()
			end.die(rng.IntN(40), rng.IntN(2) == 0)
			_, _ = m.try()
			end.die(-1, false)
			m.moveTo(older)
			write()
			m.uploadedBlocks()
		}
	})
}

// TestResume crashes an upload at each request in turn. The next upload, possibly by another owner,
// must not store any block twice; only the pack in flight is lost.
func TestResume(t *testing.T) {
	longtest.Skip(t)
	m := newMachine(t, mrand.New(mrand.NewPCG(7, 53)), faulty.New())
	m.cfg.PackBlocks, m.cfg.Names = 8, 2
	m.chunks("file", 5)
	const packs = 5 + 1 // the last pack has the metadata
	for n := 0; ; n++ {
		end := newCrashingEndpoint()
		m.bucket = newBucket(end)
		m.cfg.Bucket = m.bucket
		end.die(n/2, n%2 == 1)
		if _, err := m.try(); err == nil {
			require.Greater(t, n/2, packs+5)
			return
		}
		end.die(-1, false)
		if there := len(end.packs()); there < packs && n%3 == 0 {
			m.moveTo(m.image())
		}
		m.uploadedBlocks()
		require.Len(t, end.packs(), packs, "killed at request %d", n/2)
	}
}

// TestDeadPacks checks that mostly overwritten packs are dropped, and that other packs are not
// uploaded again.
func TestDeadPacks(t *testing.T) {
	m := newMachine(t, mrand.New(mrand.NewPCG(8, 53)), faulty.New())
	m.cfg.PackBlocks = 8
	ino := m.chunks("file", 3)
	m.uploadedBlocks()
	for range 8 {
		m.overwrite(ino, 0, 0, 7)
		require.LessOrEqual(t, m.uploadedBlocks(), 8)
	}
	require.Equal(t, pack.ID{Upload: 1, N: 1}, m.newest().Packs[0].ID)
	require.Less(t, len(m.newest().Packs), 8)
}

// TestMissingPack checks that a new owner uploads the blocks of a lost pack again.
func TestMissingPack(t *testing.T) {
	m := newMachine(t, mrand.New(mrand.NewPCG(9, 53)), faulty.New())
	m.cfg.PackBlocks = 8
	m.chunks("file", 3)
	m.uploadedBlocks()
	require.NoError(t, m.bucket.Delete(t.Context(), volume.Pack(pack.ID{Upload: 1, N: 1})))
	m.moveTo(m.image())
	require.Equal(t, 8, m.uploadedBlocks())
}

// TestAnotherOwner checks that neither a clone of the volume nor a replaced owner can modify the
// bucket.
func TestAnotherOwner(t *testing.T) {
	end := faulty.New()
	m := newMachine(t, mrand.New(mrand.NewPCG(10, 53)), end)
	m.chunks("file", 1)
	m.uploadedBlocks()
	copied := restoreTo(t, mrand.New(m.noise), m.bucket, m.Key(), m.Key(), 0, original)
	defer copied.close()
	m.moveTo(m.image())
	m.uploadedBlocks()
	before := end.Object(volume.Catalogue())
	m.cfg.Store = copied.store.Exporter
	for range 3 { // with an older, an equal and a newer epoch
		_, err := upload.Begin(t.Context(), m.cfg)
		require.ErrorIs(t, err, upload.ErrNotOwner)
		require.ErrorContains(t, err, "use a different prefix")
		copied.own().Close()
	}
	require.Equal(t, before, end.Object(volume.Catalogue()))
}
