package restore_test

import (
	"crypto/rand"
	"log/slog"
	mrand "math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// TestFaults uploads, restores and deletes snapshots while the bucket injects every kind of fault.
// An operation may fail with an error, but a successful restore must match the volume. Once the
// faults stop, every snapshot in the catalog must be intact.
func TestFaults(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *mrand.Rand) {
		end := faulty.New()
		m := newMachine(t, rng, end)
		m.steps(40)
		were := map[pack.Number]string{}
		from := func() *catalogue.Client {
			return &catalogue.Client{Bucket: m.bucket, Volume: volume, Keys: keysOf(t, m.Key())}
		}
		made, failed := 0, 0
		for range 8 {
			end.Fail(faulty.Faults{Seed: rng.Uint64(), Passing: .1, Final: .01, Lost: .05, Late: .03, Content: .03, Stall: time.Millisecond})
			s, was, err := m.create(t.Context(), rng)
			if were[s.Number] = was; err == nil {
				made++
			} else {
				failed++
				t.Log(err)
			}
			_, _ = from().Prune(t.Context(), 3)
			_, _ = from().Sweep(t.Context(), catalogue.SweepOptions{Now: true})
			if found, err := restore.Find(t.Context(), from(), 0); err == nil {
				requireSnapshot(t, rng, found, were, false)
			}
		}
		t.Logf("%d snapshots succeeded, %d failed", made, failed)
		end.Fail(faulty.Faults{})
		end.Settle()
		s, was, err := m.create(t.Context(), rng)
		require.NoError(t, err)
		were[s.Number] = was
		c, err := from().Catalogue(t.Context())
		require.NoError(t, err)
		require.GreaterOrEqual(t, len(c.Snapshots), min(made, 3)+1)
		verdicts, err := restore.Verify(t.Context(), from(), 0)
		require.NoError(t, err)
		for i, entry := range c.Snapshots {
			require.Empty(t, verdicts[i].Damage)
			found, err := restore.Find(t.Context(), from(), entry.Number)
			require.NoError(t, err)
			requireSnapshot(t, rng, found, were, true)
		}
	})
}

// requireSnapshot restores a snapshot and compares it with the expected contents. The restore may
// fail unless succeeds is set.
func requireSnapshot(t *testing.T, rng *mrand.Rand, s *restore.Snapshot, were map[pack.Number]string, succeeds bool) {
	fs := faultfs.New(mrand.New(mrand.NewPCG(rng.Uint64(), 1)))
	require.NoError(t, fs.MkdirAll("disks", 0o755))
	require.NoError(t, disk.SyncDir(fs, "/"))
	place := snapshot.Place{FS: fs, Disks: "disks", Tenant: "tenant", Volume: "copy-0", UID: "other", Group: 1, Rand: rand.Reader, Logger: slog.New(slog.DiscardHandler)}
	name, id, err := snapshot.CreateReplica(t.Context(), s, place)
	if err != nil && !succeeds {
		return
	}
	require.NoError(t, err, "snapshot %d", s.Number)
	c := openClone(t, place, name, id)
	volume := c.own()
	require.Equal(t, were[s.Number], replicationtest.DescribeFS(t, volume), "snapshot %d", s.Number)
	volume.Close()
	c.close()
}
