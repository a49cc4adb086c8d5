package cold_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/faketime"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/cold"
)

func (v *volume) mkdir(parent meta.Ino, name string) meta.Ino {
	a, err := v.vol.Create(&cachefs.Caller{}, parent, name, cachefs.Node{Mode: 0o40755})
	require.NoError(v.t, err)
	return a.Ino
}

func (v *volume) link(dir meta.Ino, inodes ...meta.Ino) {
	for i, ino := range inodes {
		_, err := v.vol.Link(&cachefs.Caller{}, ino, dir, fmt.Sprint("link", i))
		require.NoError(v.t, err)
	}
	v.settle()
}

// prefetch returns the total, done and downloaded bytes, in files.
func (v *volume) prefetch(path string) [3]int64 {
	var p cold.Progress
	require.NoError(v.t, v.tier.Prefetch(v.t.Context(), path, &p))
	return [3]int64{p.Total.Load() / fileSize, p.Done.Load() / fileSize, p.Downloaded.Load() / fileSize}
}

func TestPrefetchSelectsByPath(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		v := agingVolume(t, 300)
		all, dir := v.inodes(), v.mkdir(meta.Root, "dir")
		v.link(dir, all[1], all[2])
		v.link(v.mkdir(dir, "sub"), all[2], all[3])
		v.pass(late)
		require.Equal(t, [3]int64{1, 1, 1}, v.prefetch("dir/link0"))
		require.Equal(t, [3]int64{3, 3, 2}, v.prefetch("/dir/"))
		v.pass(age - time.Second)
		require.Equal(t, all[1:4], v.local(), "prefetched data counts as used")
		require.Equal(t, [3]int64{300, 300, 297}, v.prefetch(""))
		v.readAll()
		require.Zero(t, v.tier.Status().Fetches)
	})
}

func TestPrefetchedDataDisplacesHotData(t *testing.T) {
	v := oversizedVolume(t)
	all := v.inodes()
	v.link(v.mkdir(meta.Root, "dir"), all[:15]...)
	v.round()
	for range 6 {
		v.misses(all[50:65])
	}
	v.prefetch("dir")
	require.Positive(t, v.round().Evicted)
	require.Zero(t, v.misses(all[:15]))
}

func TestPrefetchRefusesBadSelections(t *testing.T) {
	v := oversizedVolume(t)
	_, err := v.vol.Create(&cachefs.Caller{}, meta.Root, "link", cachefs.Node{Mode: 0o120777, Target: "0"})
	require.NoError(t, err)
	v.link(v.mkdir(meta.Root, "dir"), v.inodes()[:18]...)
	v.round()
	before, p := v.tier.Status(), &cold.Progress{}
	for _, path := range []string{"missing", "0/below-a-file", "link", "link/x", "../../etc"} {
		require.ErrorIs(t, v.tier.Prefetch(t.Context(), path, p), cold.ErrBadPath, path)
	}
	var tooLarge *cold.TooLargeError
	require.ErrorAs(t, v.tier.Prefetch(t.Context(), "dir", p), &tooLarge)
	require.Equal(t, cold.TooLargeError{Bytes: 18 * fileSize, Allowed: 35 * fileSize / 2, Limit: 20 * fileSize}, *tooLarge)

	v.limit.Store(0)
	v.fs.Limit(1 << 30)
	v.disk.KeepFree(v.group.DiskRoom() - 10*fileSize)
	require.ErrorAs(t, v.tier.Prefetch(t.Context(), "", p), &tooLarge)
	require.Zero(t, tooLarge.Limit, "the disk is the bound")
	require.Equal(t, before, v.tier.Status())
}

func TestPrefetchWithoutTheBucket(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		v := agingVolume(t, 30)
		v.pass(late)
		v.prefetch("0") // caches the pack index
		v.intercept(func(context.Context) error { return bucket.ErrDenied })
		err := v.tier.Prefetch(t.Context(), "", &cold.Progress{})
		require.ErrorIs(t, err, cold.ErrDownload)
		require.ErrorIs(t, err, bucket.ErrDenied)

		var waiting atomic.Int64
		v.intercept(func(ctx context.Context) error {
			waiting.Add(1)
			<-ctx.Done()
			return ctx.Err()
		})
		ctx, cancel := context.WithCancel(t.Context())
		result := make(chan error, 1)
		go func() { result <- v.tier.Prefetch(ctx, "", &cold.Progress{}) }()
		synctest.Wait()
		require.Greater(t, waiting.Load(), int64(4), "downloads run in parallel")
		cancel()
		synctest.Wait()
		require.Len(t, result, 1)
		require.ErrorIs(t, <-result, context.Canceled)
	})
}
