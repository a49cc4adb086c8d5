package cold_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/cold"
	"github.com/remora-storage/remora/volume/report"
)

// openBeside opens the tier of another replica, which shares the volume's store but not its directory.
func (v *volume) openBeside(id string) *cold.Tier {
	require.NoError(v.t, v.fs.MkdirAll(id, 0o700))
	tier, err := cold.Open(cold.Config{Replica: v.group, ID: id, Catalogue: v.client(), FS: v.fs, Dir: id,
		Limit: v.limit.Load, Logger: quiet})
	require.NoError(v.t, err)
	return tier
}

func TestEachReplicaPinsTheOrigin(t *testing.T) {
	v := threePacks(t)
	c := v.clone(true)
	file, err := c.tier.OriginFile()
	require.NoError(t, err)
	require.NoError(t, c.openBeside("second").AdoptOrigin(t.Context(), file))
	require.NoError(t, c.tier.Fill(t.Context()))
	c.round()
	require.True(t, c.tier.Independent())
	require.ErrorIs(t, v.client().Delete(t.Context(), 1, false), catalogue.ErrPinned)

	_, err = c.openBeside("second").Round(t.Context())
	require.NoError(t, err)
	require.NoError(t, v.client().Delete(t.Context(), 1, false))
}

func TestADeletedOriginIsNotAdopted(t *testing.T) {
	v := threePacks(t)
	c := v.clone(true)
	file, err := c.tier.OriginFile()
	require.NoError(t, err)
	require.NoError(t, v.client().Unpin(t.Context(), 1, "clone"))
	require.NoError(t, v.client().Delete(t.Context(), 1, false))
	require.Error(t, c.openBeside("second").AdoptOrigin(t.Context(), file))
	_, pinned, err := c.openBeside("second").OriginAt(t.Context())
	require.NoError(t, err)
	require.False(t, pinned)
}

// TestAnUnfinishedReleaseIsUndone restarts a replica that has dropped its pin but still has its origin
// file. It must not claim the origin without pinning it again.
func TestAnUnfinishedReleaseIsUndone(t *testing.T) {
	v := threePacks(t)
	c := v.clone(true)
	require.NoError(t, c.tier.Fill(t.Context()))
	c.intercept(func(context.Context) error {
		if _, err := c.fs.Stat(c.group.Store().Dir() + "/origin.leaving"); err == nil {
			return bucket.ErrDenied
		}
		return nil
	})
	_, err := c.tier.Round(t.Context())
	require.ErrorIs(t, err, bucket.ErrDenied)
	c.intercept(nil)
	require.NoError(t, v.client().Unpin(t.Context(), 1, "clone")) // the request had taken effect
	c.stop()

	_, pinned, err := c.start().tier.OriginAt(t.Context())
	require.NoError(t, err)
	require.True(t, pinned)
	require.ErrorIs(t, v.client().Delete(t.Context(), 1, false), catalogue.ErrPinned)
}

// TestProblemsOfADownload checks that each obstacle is named, and that the download finishes with the
// writes since the restore once it is removed.
func TestProblemsOfADownload(t *testing.T) {
	for problem, cause := range map[report.DownloadProblem]func(c *volume) (undo func()){
		report.DownloadBucketFailing: func(c *volume) func() {
			c.intercept(func(context.Context) error { return bucket.ErrUnavailable })
			return func() { c.intercept(nil) }
		},
		report.DownloadDiskFull: func(c *volume) func() {
			c.fs.Limit(1 << 30)
			c.disk.KeepFree(c.group.DiskRoom() - block)
			return func() { c.disk.KeepFree(0) }
		},
		report.DownloadSourceLost: func(c *volume) func() {
			const key = "v/source/pack/1-0"
			content := make([]byte, 1<<20)
			n, _, err := c.Get(t.Context(), key, content, 0, "")
			require.NoError(t, err)
			require.NoError(t, c.Delete(t.Context(), key))
			return func() {
				_, err := c.Put(t.Context(), key, bucket.Bytes(content[:n]), bucket.Condition{})
				require.NoError(t, err)
			}
		},
	} {
		c := threePacks(t).clone(true)
		c.create(fileSize)
		c.settle()
		undo := cause(c)
		require.Error(t, c.tier.Fill(t.Context()))
		require.Equal(t, problem, c.tier.Download().Problem)
		undo()
		require.NoError(t, c.tier.Fill(t.Context()))
		require.Nil(t, c.tier.Download())
		c.readAll()
	}
}
