package restore_test

import (
	"errors"
	"fmt"
	mrand "math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/browse"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

var errCrash = errors.New("the owner has crashed")

// meteredLog counts records and their bytes, and fails once it has taken limit records.
type meteredLog struct {
	cachefs.Log
	limit, records, bytes int
}

func (l *meteredLog) Append(r *record.Record, span telemetry.SpanRef) error {
	if l.records == l.limit {
		return errCrash
	}
	l.records, l.bytes = l.records+1, l.bytes+r.EncodedSize()
	return l.Log.Append(r, span)
}

// revertible is a replica of a machine's volume, at its newest snapshot.
type revertible struct {
	*clone
	m *machine
}

func newRevertible(m *machine, rng *mrand.Rand) revertible {
	r := revertible{restoreTo(m.t, rng, m.bucket, m.Key(), m.Key(), 0, at(1)), m}
	m.t.Cleanup(r.close)
	return r
}

// withTarget calls use as a new owner that may append limit records, or any number if limit is negative.
func (r revertible) withTarget(n pack.Number, limit int, use func(*cachefs.Reverter, cachefs.RevertTarget) error) (*meteredLog, error) {
	cfg := r.nextOwner()
	log := &meteredLog{Log: cfg.Log, limit: limit}
	cfg.Log = log
	reverter, err := cachefs.NewReverter(cfg)
	require.NoError(r.t, err)
	s, err := restore.Find(r.t.Context(), r.m.source(), n)
	require.NoError(r.t, err)
	return log, browse.WithTarget(r.t.Context(), s, store.Config{}, func(to cachefs.RevertTarget) error { return use(reverter, to) })
}

func (r revertible) revert(id string, n pack.Number, limit int) (*meteredLog, error) {
	return r.withTarget(n, limit, func(with *cachefs.Reverter, to cachefs.RevertTarget) error {
		_, err := with.Revert(r.t.Context(), id, to)
		return err
	})
}

// requireState compares the volume with a description.
func (r revertible) requireState(want string) {
	fs := r.own()
	defer fs.Close()
	require.Equal(r.t, want, replicationtest.DescribeFS(r.t, fs))
}

func (r revertible) requireUnmountable() {
	_, err := cachefs.Open(r.t.Context(), r.nextOwner(), false)
	require.ErrorIs(r.t, err, cachefs.ErrReverting)
}

// history stores n snapshots, and returns their descriptions.
func history(m *machine, rng *mrand.Rand, n int) (were []string) {
	for range n {
		m.steps(60)
		_, was, err := m.create(m.t.Context(), rng)
		require.NoError(m.t, err)
		were = append(were, was)
	}
	return were
}

// TestRevertCrashesAtEveryRecord lets each owner append one record, and goes back and forth between snapshots.
func TestRevertCrashesAtEveryRecord(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *mrand.Rand) {
		m := newMachine(t, rng, faulty.New())
		were := history(m, rng, 3)
		r := newRevertible(m, rng)
		for i, n := range []pack.Number{1, 3, 2} {
			id, owners := fmt.Sprint("revert-", i), 1
			for ; ; owners++ {
				_, err := r.revert(id, n, 1)
				if err == nil {
					break
				}
				require.ErrorIs(t, err, errCrash)
				require.Less(t, owners, 1000, "the revert makes no progress")
				r.requireUnmountable()
			}
			require.Greater(t, owners, 3)
			r.requireState(were[n-1])
			log, err := r.revert(id, 3-n/3, -1)
			require.NoError(t, err)
			require.Zero(t, log.records, "a completed revert must not be repeated")
		}
	})
}

// TestRevertReplacesAnUnfinishedOne starts from the mixtures of states that abandoned reverts leave.
func TestRevertReplacesAnUnfinishedOne(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *mrand.Rand) {
		m := newMachine(t, rng, faulty.New())
		were := history(m, rng, 3)
		r := newRevertible(m, rng)
		for records := 1; records < 12; records++ {
			if _, err := r.revert(fmt.Sprint("abandoned-", records), 1, records); err != nil {
				require.ErrorIs(t, err, errCrash)
			}
			n := 2 + rng.IntN(2)
			_, err := r.revert(fmt.Sprint("replacement-", records), pack.Number(n), -1)
			require.NoError(t, err)
			r.requireState(were[n-1])
		}
	})
}

// TestRevertOfManyChunks needs several batches of downloads, and crashes while one of them is in progress.
func TestRevertOfManyChunks(t *testing.T) {
	const chunks = 40
	rng := mrand.New(mrand.NewPCG(2, 55))
	m := newMachine(t, rng, faulty.New())
	m.cfg.PackBlocks = 4096
	ino := m.large("file", record.BlockSize)
	var were []string
	for range 2 {
		for chunk := range chunks {
			m.overwrite(ino, chunk, 0, 1)
		}
		_, err := m.try()
		require.NoError(t, err)
		were = append(were, replicationtest.DescribeFS(t, m.Volume()))
	}
	require.NotEqual(t, were[0], were[1])
	r := newRevertible(m, rng)
	_, err := r.revert("id", 1, 5)
	require.ErrorIs(t, err, errCrash)
	_, err = r.revert("id", 1, -1)
	require.NoError(t, err)
	r.requireState(were[0])
}

// TestRevertWritesOnlyTheDifference changes the same blocks in a volume, and in one of ten times its size.
func TestRevertWritesOnlyTheDifference(t *testing.T) {
	const changed = 4 * 8 * record.BlockSize
	for _, mebibytes := range []int{4, 40} {
		rng := mrand.New(mrand.NewPCG(1, 55))
		m := newMachine(t, rng, faulty.New())
		m.cfg.PackBlocks = 4096
		ino := m.large("file", mebibytes<<20)
		_, err := m.try()
		require.NoError(t, err)
		for chunk := range 4 {
			m.overwrite(ino, chunk*(1<<20)/record.ChunkSize, 16, 8)
		}
		_, err = m.try()
		require.NoError(t, err)
		r := newRevertible(m, rng)

		log, err := r.withTarget(1, 0, func(with *cachefs.Reverter, to cachefs.RevertTarget) error {
			counts, err := with.Verify(t.Context(), to)
			require.EqualValues(t, changed, counts.Bytes)
			return err
		})
		require.NoError(t, err, "a verification must append nothing")
		require.Zero(t, log.records)
		log, err = r.revert("id", 1, -1)
		require.NoError(t, err)
		t.Logf("%d MiB: %d bytes changed, %d bytes of records", mebibytes, changed, log.bytes)
		require.Greater(t, log.bytes, changed)
		require.Less(t, log.bytes, changed*3/2)
	}
}
