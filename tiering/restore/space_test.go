package restore_test

import (
	"context"
	"fmt"
	mrand "math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// fileMix is a workload that creates, overwrites and deletes files of several sizes.
type fileMix struct {
	*machine
	rng   *mrand.Rand
	sizes []sizeClass
	files []mixFile
	next  int
}

// sizeClass describes count files per round, each of up to maxSize bytes.
type sizeClass struct{ count, maxSize int }

type mixFile struct {
	name string
	ino  meta.Ino
	size int
}

// writeAt writes random bytes, or in one of four cases bytes that compress well.
func (x *fileMix) writeAt(ino meta.Ino, offset, size int) {
	data := make([]byte, size)
	if _, _ = x.noise.Read(data); x.rng.IntN(4) == 0 {
		clear(data[size/16:])
	}
	for part := range slices.Chunk(data, record.ChunkSize/2) {
		n := len(part)
		_, err := x.Volume().Write(&cachefs.Caller{}, ino, uint64(offset), part, false)
		require.NoError(x.t, err)
		offset += n
	}
}

func (x *fileMix) grow() {
	for _, class := range x.sizes {
		for range class.count {
			x.next++
			f := mixFile{name: fmt.Sprint("file", x.next), size: class.maxSize/2 + x.rng.IntN(class.maxSize/2)}
			f.ino = x.large(f.name, 0)
			x.writeAt(f.ino, 0, f.size)
			x.files = append(x.files, f)
		}
	}
}

// shrink deletes most files, either at random or the oldest, and overwrites parts of some others.
func (x *fileMix) shrink() {
	oldest, i := x.rng.IntN(2) == 0, 0
	share, count := []float64{.3, .7, .9}[x.rng.IntN(3)], len(x.files)
	x.files = slices.DeleteFunc(x.files, func(f mixFile) bool {
		if i++; oldest && float64(i) < share*float64(count) || !oldest && x.rng.Float64() < share {
			require.NoError(x.t, x.Volume().Unlink(&cachefs.Caller{}, meta.Root, f.name))
			x.Volume().Forget(f.ino, 1)
			return true
		}
		if !oldest && x.rng.IntN(3) == 0 {
			offset := x.rng.IntN(f.size)
			x.writeAt(f.ino, offset, 1+x.rng.IntN(f.size-offset))
		}
		return false
	})
	replicationtest.Eventually(x.t, "deleted files are removed in the background", func() bool {
		orphans := 0
		x.still(func(s *store.Store) error {
			return s.Scan(meta.OrphanKey(0), meta.OrphanKey(1<<62), func(_, _ []byte) error { orphans++; return nil })
		})
		return orphans == 0
	})
}

// liveBytes returns the size of one snapshot of the volume in an otherwise empty bucket.
func (m *machine) liveBytes() int64 {
	end, saved := faulty.New(), m.cfg.Bucket
	defer func() { m.cfg.Bucket = saved }()
	m.cfg.Bucket = newBucket(end)
	_, err := m.try()
	require.NoError(m.t, err)
	return end.Size()
}

// TestBucketSizeIsBounded checks that, after garbage collection, the bucket uses at most 2.5 times
// the space that the retained snapshots would need if each were uploaded alone.
func TestBucketSizeIsBounded(t *testing.T) {
	longtest.Skip(t)
	tiny, small, large := sizeClass{300, cachefs.InlineMax}, sizeClass{60, 24 << 10}, sizeClass{3, 1500 << 10}
	for name, sizes := range map[string][]sizeClass{
		"tiny": {tiny}, "small": {small}, "large": {large}, "mixed": {tiny, small, large},
	} {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, func(t *testing.T, rng *mrand.Rand) {
				end := faulty.New()
				x := &fileMix{machine: newMachine(t, rng, end), rng: rng, sizes: sizes}
				keep, worst := 1+rng.IntN(3)/2, 0.0
				var live []int64
				for round := range 7 {
					if round%3 == 0 {
						x.grow()
					} else {
						x.shrink()
					}
					s, err := x.try()
					require.NoError(t, err)
					_, err = x.source().Prune(t.Context(), keep)
					require.NoError(t, err)
					_, err = x.source().Sweep(t.Context(), catalogue.SweepOptions{Now: true})
					require.NoError(t, err)
					live = append(live, x.liveBytes())
					retained := int64(0)
					for _, bytes := range live[max(0, len(live)-keep):] {
						retained += bytes
					}
					const catalogueAndManifests = 8 << 10
					worst = max(worst, float64(end.Size()-catalogueAndManifests)/float64(retained))
					require.LessOrEqual(t, worst, 2.5, "round %d", round)
					if round == 6 {
						x.sent(s) // restores and verifies the snapshot
					}
				}
				t.Logf("at most %.2f times the live data", worst)
			})
		})
	}
}

// TestPackWithoutLiveDataIsDropped checks that a fully overwritten pack is dropped, however small
// its share of the volume.
func TestPackWithoutLiveDataIsDropped(t *testing.T) {
	m := newMachine(t, mrand.New(mrand.NewPCG(8, 53)), faulty.New())
	m.cfg.PackBlocks = 8
	ino := m.chunks("file", 10)
	m.uploadedBlocks()
	m.overwrite(ino, 0, 0, 8)
	require.Equal(t, 8, m.uploadedBlocks())
	require.Equal(t, pack.ID{Upload: 1, N: 1}, m.newest().Packs[0].ID)
}

// TestVerifyAgreesWithRestoreOnDeadPacks covers a volume with many packs, which temporarily keeps a
// few packs without live data. Losing such a pack must fail neither a restore nor Verify.
func TestVerifyAgreesWithRestoreOnDeadPacks(t *testing.T) {
	m := newMachine(t, mrand.New(mrand.NewPCG(8, 53)), faulty.New())
	m.cfg.PackBlocks = 8
	ino := m.chunks("file", 20)
	m.uploadedBlocks()
	m.overwrite(ino, 0, 0, 8)
	s, err := m.try()
	require.NoError(t, err)
	verdictWithout := func(id pack.ID) restore.Verdict {
		require.NoError(t, m.bucket.Delete(t.Context(), volume.Pack(id)))
		verdicts, err := restore.Verify(t.Context(), m.source(), s.Number)
		require.NoError(t, err)
		return verdicts[0]
	}
	verdict := verdictWithout(pack.ID{Upload: 1})
	require.Empty(t, verdict.Damage)
	require.Len(t, verdict.Warnings, 1)
	m.sent(s) // restores and verifies the snapshot
	require.NotEmpty(t, verdictWithout(pack.ID{Upload: 2}).Damage)
}

// TestPackOfAnotherHistoryIsDropped checks that a pack is dropped if its owner is unknown to the
// disk from which the volume continues.
func TestPackOfAnotherHistoryIsDropped(t *testing.T) {
	m := newMachine(t, mrand.New(mrand.NewPCG(8, 53)), faulty.New())
	ino := m.chunks("file", 2)
	m.uploadedBlocks()
	older := m.image()
	m.moveTo(m.image())
	m.overwrite(ino, 0, 0, 1)
	m.uploadedBlocks()
	m.moveTo(older)
	m.moveTo(m.image())
	m.uploadedBlocks()
	require.False(t, slices.ContainsFunc(m.newest().Packs, func(p pack.Info) bool { return p.ID.Upload == 2 && p.Blocks > 0 }))
}

// TestSparsePagesAreUploadedAgain checks that one live metadata page does not retain a pack of dead
// pages. This matters because tiny files are stored in metadata pages.
func TestSparsePagesAreUploadedAgain(t *testing.T) {
	longtest.Skip(t)
	x := &fileMix{machine: newMachine(t, mrand.New(mrand.NewPCG(8, 53)), faulty.New()),
		rng: mrand.New(mrand.NewPCG(1, 1)), sizes: []sizeClass{{2000, cachefs.InlineMax}}}
	x.grow()
	_, err := x.try()
	require.NoError(t, err)
	for _, f := range x.files[len(x.files)/4:] {
		x.writeAt(f.ino, 0, f.size)
	}
	x.uploadedBlocks()
	referenced := int64(0)
	for _, p := range x.newest().Packs {
		referenced += p.Size
	}
	require.Less(t, referenced, x.liveBytes()*3/2)
}

// losesFirstPack deletes a pack when the manifest is written, as --abort does in a full bucket.
type losesFirstPack struct{ *faulty.Endpoint }

func (e losesFirstPack) Put(ctx context.Context, key string, b bucket.Body, c bucket.Condition) (bucket.ETag, error) {
	if key == volume.Manifest(1) {
		if err := e.Delete(ctx, volume.Pack(pack.ID{Upload: 1})); err != nil {
			return "", err
		}
	}
	return e.Endpoint.Put(ctx, key, b, c)
}

func TestAbortedUploadDoesNotCommit(t *testing.T) {
	m := newMachine(t, mrand.New(mrand.NewPCG(8, 53)), losesFirstPack{faulty.New()})
	m.chunks("file", 1)
	_, err := m.try()
	require.ErrorIs(t, err, bucket.ErrNotFound)
	require.Equal(t, 8, m.uploadedBlocks())
}

// refusesPack denies the PUT of the first pack, and accepts all others.
type refusesPack struct{ *faulty.Endpoint }

func (e refusesPack) Put(ctx context.Context, key string, b bucket.Body, c bucket.Condition) (bucket.ETag, error) {
	if key == volume.Pack(pack.ID{Upload: 1}) {
		return "", bucket.ErrDenied
	}
	return e.Endpoint.Put(ctx, key, b, c)
}

func TestRefusedPackFailsTheUpload(t *testing.T) {
	m := newMachine(t, mrand.New(mrand.NewPCG(8, 53)), refusesPack{faulty.New()})
	m.chunks("file", 1)
	_, err := m.try()
	require.ErrorIs(t, err, bucket.ErrDenied)
	require.Equal(t, 8, m.uploadedBlocks())
}
