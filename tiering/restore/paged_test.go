package restore_test

import (
	"context"
	"crypto/rand"
	"log/slog"
	mrand "math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/readbudget"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucketrepair"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/tiering/upload"
)

// smallManifests returns a machine that takes a pack for each chunk, and whose manifests fit about 20 packs.
func smallManifests(t *testing.T, mayPage *bool) (*machine, *faulty.Endpoint) {
	end := faulty.New()
	m := newMachine(t, mrand.New(mrand.NewPCG(7, 77)), end)
	m.cfg.PackBlocks, m.cfg.InlineBytes, m.cfg.MayPage = 8, 4000, func() bool { return *mayPage }
	return m, end
}

func (m *machine) mustStore() pack.Snapshot {
	s, err := snapshot.Create(m.t.Context(), m.cfg, m.Group(), func(context.Context) error { return m.Sync() })
	require.NoError(m.t, err)
	return s
}

func (m *machine) requireIntact(n pack.Number) {
	verdicts, err := restore.Verify(m.t.Context(), m.source(), n)
	require.NoError(m.t, err)
	require.Empty(m.t, verdicts[0].Damage)
}

// TestManifestsArePagedOnlyWhenNeeded grows a volume beyond the limit of version 1, and shrinks it again.
func TestManifestsArePagedOnlyWhenNeeded(t *testing.T) {
	m, end := smallManifests(t, new(true))
	versions := func(s pack.Snapshot) [2]byte {
		m.requireIntact(s.Number)
		return [2]byte{end.Object(volume.Manifest(s.Number))[4], end.Object(volume.Catalogue())[4]}
	}
	m.chunks("first", 10)
	require.Equal(t, [2]byte{1, 1}, versions(m.mustStore()))
	m.chunks("second", 30)
	require.Equal(t, [2]byte{2, 3}, versions(m.mustStore()))

	list := m.newest().PackList
	m.moveTo(m.image())
	require.Equal(t, [2]byte{2, 3}, versions(m.mustStore()))
	require.Equal(t, list, m.newest().PackList, "a new owner reuses the pack list")
	_, err := m.source().Prune(t.Context(), 1)
	require.NoError(t, err)
	_, err = m.source().Sweep(t.Context(), catalogue.SweepOptions{Now: true})
	require.NoError(t, err)
	m.requireIntact(3)

	m.cfg.PackBlocks, m.cfg.Full = pack.MaxBlocks, true
	require.Equal(t, [2]byte{1, 3}, versions(m.mustStore()))
	require.NoError(t, m.source().Delete(t.Context(), 3, false))
	require.EqualValues(t, 1, end.Object(volume.Catalogue())[4], "older releases can use the volume again")
}

// TestRevertAcrossFormats reverts a volume with a random history between manifests of both versions.
func TestRevertAcrossFormats(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *mrand.Rand) {
		m := newMachine(t, rng, faulty.New())
		were := history(m, rng, 1)
		m.cfg.PackBlocks, m.cfg.InlineBytes, m.cfg.MayPage = 8, 1, func() bool { return true }
		were = append(were, history(m, rng, 2)...)
		require.True(t, m.newest().Paged())
		r := newRevertible(m, rng)
		for _, n := range []pack.Number{1, 3, 2} {
			_, err := r.revert("revert-"+n.String(), n, -1)
			require.NoError(t, err)
			r.requireState(were[n-1])
		}
	})
}

// TestOlderReplicasKeepManifestsInline checks the warning and the refusal of a volume that may not page.
func TestOlderReplicasKeepManifestsInline(t *testing.T) {
	mayPage := false
	m, end := smallManifests(t, &mayPage)
	q := snapshot.NewQueue(snapshot.Config{Replica: m.Group(), Upload: m.cfg,
		AwaitCommitted: func(context.Context) error { return m.Sync() }})
	take := func(name string) (snapshot.Status, error) {
		_, err := q.Freeze(t.Context(), snapshot.Request{Name: name}, snapshot.FreezeHooks{})
		require.NoError(t, err)
		err = q.Next(t.Context())
		return q.Recent()[len(q.Recent())-1], err
	}
	m.chunks("first", 5)
	st, err := take("small")
	require.NoError(t, err)
	require.Empty(t, st.Warning)
	m.chunks("second", 13)
	st, err = take("close")
	require.NoError(t, err)
	require.Regexp(t, `at [789]\d % of a limit.*status\.format`, st.Warning)

	m.chunks("third", 15)
	st, err = take("large")
	require.ErrorIs(t, err, pack.ErrTooLarge)
	require.Equal(t, snapshot.Failed, st.Phase, "the upload is not retried")
	require.Nil(t, end.Object(volume.Manifest(3)))

	mayPage = true
	st, err = take("upgraded")
	require.NoError(t, err)
	require.True(t, st.Paged)
	require.Empty(t, st.Warning)
	m.requireIntact(st.Number)
}

// zeros is a synthetic volume that compresses well.
type zeros struct{ *synthetic }

func (z zeros) ExportTo(w store.Want, old store.Content) (store.Content, error) {
	c, err := z.synthetic.ExportTo(w, old)
	clear(c.Data)
	for i := range c.Seals {
		c.Seals[i].CRC = record.Checksum(c.Data[:record.BlockSize])
	}
	return c, err
}

// TestRefusalPrecedesTheUpload has two volumes of the same size, of which only the compressible one fits.
func TestRefusalPrecedesTheUpload(t *testing.T) {
	end := &hollowBucket{Endpoint: faulty.New()}
	cfg := upload.Config{Bucket: newBucket(end), Volume: volume, Store: newSynthetic(10 * pack.Target), InlineBytes: 1100,
		FS: disk.OS, Dir: t.TempDir(), Rand: rand.Reader, Now: time.Now, Logger: slog.New(slog.DiscardHandler)}
	_, err := upload.Run(t.Context(), cfg)
	require.ErrorIs(t, err, pack.ErrTooLarge)
	require.Less(t, end.sent.Load(), int64(10_000))

	cfg.Store = zeros{newSynthetic(10 * pack.Target)}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cfg.Throttle = cancel // the upload has begun to read blocks
	_, err = upload.Run(ctx, cfg)
	require.ErrorIs(t, err, context.Canceled)
}

// TestALostPackList checks that the loss or corruption of a pack list is not mistaken for a deleted
// snapshot, and that the next snapshot does not inherit it.
func TestALostPackList(t *testing.T) {
	for _, corrupt := range []bool{false, true} {
		m, end := smallManifests(t, new(true))
		m.chunks("file", 30)
		m.mustStore()
		page := m.newest().PackList[0]
		key := volume.Pack(page.Pack)
		content := slices.Clone(end.Object(key))
		require.NoError(t, end.Delete(t.Context(), key))
		if content[page.Offset]++; corrupt {
			_, err := m.bucket.PutNew(t.Context(), key, bucket.Bytes(content))
			require.NoError(t, err)
		}
		_, err := m.source().Manifest(t.Context(), 1)
		require.ErrorIs(t, err, pack.ErrDamaged)
		require.NotErrorIs(t, err, bucket.ErrNotFound)

		require.NoError(t, end.Delete(t.Context(), volume.Catalogue()))
		_, err = bucketrepair.Run(t.Context(), bucketrepair.Config{Source: m.source(), Tenant: "default", Name: "data-db-0"})
		require.NoError(t, err)
		c, err := m.source().Catalogue(t.Context())
		require.NoError(t, err)
		require.Empty(t, c.Garbage)

		s := m.mustStore()
		require.Zero(t, m.sent(s), "blocks uploaded again")
		m.requireIntact(s.Number)
	}
}

func TestAPackListCountsAgainstTheBudget(t *testing.T) {
	_, source := storeBlocks(t, newSynthetic(10_000*pack.Target), nil)
	ctx, end := readbudget.New().Begin(t.Context(), "shop")
	defer end()
	require.NoError(t, readbudget.Hold(ctx, readbudget.Catalog, readbudget.TenantBytes-1<<20))
	_, err := source.Manifest(ctx, 1)
	require.ErrorIs(t, err, readbudget.ErrExhausted)
	_, err = source.Summary(ctx, 1)
	require.NoError(t, err)
}
