package ship_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/browse"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/ship"
)

// appliedLog is a cachefs.Log that applies each record to a store at once.
type appliedLog struct {
	noLog
	to *store.Store
}

func (l appliedLog) Append(r *record.Record, _ telemetry.SpanRef) error {
	return l.to.Apply([]store.Entry{{Index: l.to.Position().Index + 1, Record: r}})
}

// TestRevertToPointsInTime reverts a replica of the newest state to earlier times, whose blocks are partly
// in a base and partly in the log.
func TestRevertToPointsInTime(t *testing.T) {
	v, ctx := newVolume(t, 2, ship.Config{Names: 2}), t.Context()
	v.write(40)
	require.NoError(t, v.snapshot(ctx))
	points := v.shipped(4)
	require.NoError(t, v.snapshot(ctx))
	newest, err := restore.Find(ctx, v.client(), 0)
	require.NoError(t, err)
	staging := store.Config{FS: replicationtest.NewDisk(t, 1), Dir: "node", Rand: rand.Reader, Logger: quiet}
	replica := staging
	replica.FS, replica.Keys = replicationtest.NewDisk(t, 2), v.keys(v.Key())
	replica.Checkpoint, err = newest.Install(ctx, replica, 1)
	require.NoError(t, err)
	live, err := store.Open(replica)
	require.NoError(t, err)
	defer live.Close()
	_, err = live.EndReplay()
	require.NoError(t, errors.Join(err, live.Reclaimer.Reclaim(1, false)))
	require.NoError(t, newest.Fill(ctx, live, replica.Keys, func() error { _, err := live.Checkpoint(); return err }))

	nextOwner := func() cachefs.Config {
		last, log := live.Position().Acceptance, appliedLog{to: live}
		name, salt := record.Name{Epoch: last.Epoch + 1, Incarnation: last.Incarnation + 1}, make([]byte, 8+seal.SaltSize)
		meta.PutEpoch(salt, name.Epoch)
		require.NoError(t, log.Append(&record.Record{Kind: record.Owner, Name: name,
			Muts: []record.Mutation{{Key: meta.SaltKey(uint32(name.Incarnation)), Value: salt}}}, telemetry.SpanRef{}))
		return cachefs.Config{Log: log, State: live, Keys: replica.Keys, Epoch: name.Epoch, Incarnation: name.Incarnation,
			Session: 1, NewSession: true, Size: 1 << 30, Now: time.Now, Logger: quiet}
	}
	for i, point := range points[:3] {
		s, err := restore.At(ctx, v.client(), point.time)
		require.NoError(t, err)
		require.Positive(t, s.Records)
		reverter, err := cachefs.NewReverter(nextOwner())
		require.NoError(t, err)
		require.NoError(t, browse.WithTarget(ctx, s, staging, func(to cachefs.RevertTarget) error {
			_, err := reverter.Revert(ctx, fmt.Sprint(i), to)
			return err
		}))
		fs, err := cachefs.Open(ctx, nextOwner(), false)
		require.NoError(t, err)
		require.Equal(t, point.state, replicationtest.DescribeFS(t, fs))
		fs.Close()
	}
}
