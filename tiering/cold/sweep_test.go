package cold_test

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faketime"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/cold"
)

// age is the age limit in these tests. Idle data leaves the disk within late.
const (
	age  = 8 * time.Minute
	late = age + age/2
)

// agingVolume returns a running volume with an age limit and the given number of files. The caller
// must be in a synctest bubble.
func agingVolume(t *testing.T, files int) *volume {
	v := newWorld(t, 1).newVolume("source", true)
	v.runs = true
	v.after.Store(int64(age))
	v.log = map[record.Index]store.Entry{}
	v.start()
	synctest.Wait()
	for range files {
		v.create(fileSize)
	}
	v.settle()
	return v
}

// pass lets d pass, and reads the files every minute.
func (v *volume) pass(d time.Duration, reading ...meta.Ino) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		for _, ino := range reading {
			require.NoError(v.t, v.read(ino, 0, fileSize))
		}
		time.Sleep(min(time.Minute, time.Until(end)))
	}
	synctest.Wait()
}

// onDisk returns the files whose first chunk is at least partly on a replica's disk.
func (v *volume) onDisk(s *store.Store) (inodes []meta.Ino) {
	for _, ino := range v.inodes() {
		h, err := s.Evictor.Holding(ino, 0)
		require.NoError(v.t, err)
		if h.Resident.Count() > 0 {
			inodes = append(inodes, ino)
		}
	}
	return inodes
}

func (v *volume) local() []meta.Ino { return v.onDisk(v.group.Store()) }

func (v *volume) newestSnapshot() int {
	c, err := v.client().Catalogue(v.t.Context())
	require.NoError(v.t, err)
	return int(c.Newest().Number)
}

func (v *volume) countRequests() *atomic.Int64 {
	n := new(atomic.Int64)
	v.intercept(func(context.Context) error { n.Add(1); return nil })
	return n
}

func TestIdleDataLeavesTheDisk(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		v := agingVolume(t, 6)
		all := v.inodes()
		read, written, kept := all[0], all[1], all[2]
		require.NoError(t, v.vol.SetXattr(&cachefs.Caller{}, kept, cold.KeepAttribute, nil, 0))
		v.pass(age-time.Second, read)
		require.Equal(t, all, v.local(), "nothing is idle yet")
		require.NoError(t, v.write(written, 0, v.bytes(block)))
		v.pass(late-age, read)
		require.Equal(t, all[:3], v.local())
		v.pass(late)
		require.Equal(t, []meta.Ino{kept}, v.local())
		require.Zero(t, v.tier.Status().Fetches)

		v.readAll()
		v.pass(age - time.Second)
		require.Equal(t, all, v.local(), "a cold read counts as a use")
		v.pass(late - age)
		require.Equal(t, []meta.Ino{kept}, v.local())
		v.after.Store(0)
		v.pass(time.Minute)
		require.Equal(t, all, v.local(), "without a limit, data is brought back")
	})
}

func TestAgeLimitWithSizeLimit(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		v := agingVolume(t, 40)
		v.limit.Store(16 * fileSize)
		v.pass(time.Minute)
		require.Len(t, v.local(), 14)
		v.pass(late)
		require.Empty(t, v.local())
		v.readAll()
	})
}

func TestAgeLimitAloneEvictsFromAFullDisk(t *testing.T) {
	v := newWorld(t, 1).newVolume("source", false)
	v.runs = true
	v.after.Store(int64(1000 * time.Hour))
	v.fs.Limit(1 << 30)
	v.start().disk.KeepFree(v.group.DiskRoom() - 24<<20)
	for range 40 {
		v.create(1 << 20)
	}
	require.Positive(t, v.tier.Status().Evicted)
}

func TestAgeLimitNeedsFewSnapshots(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		v := agingVolume(t, 0)
		for range 4 * age / time.Minute {
			v.create(fileSize)
			v.pass(time.Minute)
		}
		require.LessOrEqual(t, v.newestSnapshot(), 3)
		require.LessOrEqual(t, len(v.local()), int(late/time.Minute))
	})
}

func TestAgeLimitMakesNoNeedlessRequests(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		v := agingVolume(t, 3)
		v.pass(2*time.Minute, v.inodes()...) // includes the search for a leftover pin
		requests := v.countRequests()
		v.pass(2*age, v.inodes()...)
		require.Zero(t, requests.Load(), "all data is in use")
		v.pass(late, v.inodes()[0])
		requests.Store(0)
		v.pass(age, v.inodes()[0])
		require.LessOrEqual(t, requests.Load(), int64(age/time.Minute), "only the pin is checked")
		require.Equal(t, 1, v.newestSnapshot())
	})
}

func TestAgeLimitDuringAnOutage(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		v := agingVolume(t, 3)
		v.intercept(func(context.Context) error { return bucket.ErrDenied })
		v.pass(2 * age)
		require.Len(t, v.local(), 3)
		v.intercept(nil)
		v.pass(2 * time.Minute)
		require.Empty(t, v.local())
		v.readAll()
	})
}

func TestAgeSurvivesRestarts(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		v := agingVolume(t, 4)
		hot := v.inodes()[:1]
		for range late / (30 * time.Second) {
			v.pass(30*time.Second, hot...)
			v.stop()
			v.start()
			synctest.Wait()
		}
		require.Equal(t, hot, v.local())
		v.stop()
		time.Sleep(100 * age)
		v.start().pass(age / 4)
		require.Equal(t, hot, v.local(), "downtime must not evict the working set")
		v.pass(age / 2)
		require.Empty(t, v.local(), "downtime counts for half of the limit")
	})
}

func TestCorruptLastUseFileOnlyDelaysEviction(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		v := agingVolume(t, 2)
		v.pass(age - time.Minute)
		path := v.group.Store().Dir() + "/lastuse"
		v.stop()
		f, err := v.fs.Create(path, disk.Category)
		require.NoError(t, err)
		_, err = io.WriteString(f, "RMLU and then nonsense")
		require.NoError(t, err)
		require.NoError(t, f.Close())
		v.start().pass(age - time.Second)
		require.Len(t, v.local(), 2)
		v.pass(late - age)
		require.Empty(t, v.local())
	})
}

// TestFollowerKeepsWhatThePodReads includes a file that is read only once, which is not hot.
func TestFollowerKeepsWhatThePodReads(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		v := agingVolume(t, 5)
		f := &follower{of: v, fs: v.newDisk()}
		f.start()
		defer f.store.Close()
		f.apply(v.group.Store().Position().Index)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { defer close(done); f.tier.Run(ctx) }()
		defer func() { cancel(); <-done }()

		all := v.inodes()
		v.pass(age-time.Minute, all[0])
		v.pass(time.Minute, all[0], all[1])
		v.pass(late-age, all[0])
		require.Equal(t, all[:2], v.onDisk(f.store))
		v.pass(2*age, all[0])
		require.Equal(t, all[:1], v.onDisk(f.store))
		require.Zero(t, f.store.Counts().FilledBytes)
		echo, err := f.tier.Hot(t.Context())
		require.NoError(t, err)
		require.Empty(t, echo)

		// The owner keeps the file and still lists it as hot, but the follower has not seen the mark.
		require.NoError(t, v.vol.SetXattr(&cachefs.Caller{}, all[0], cold.KeepAttribute, nil, 0))
		v.pass(2 * age)
		require.Empty(t, v.onDisk(f.store))
		require.Zero(t, f.store.Counts().FilledBytes, "the follower fetched idle data")
	})
}

func TestHitRateCoversRecentReads(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		v := agingVolume(t, 1)
		v.pass(late)
		_, known := v.tier.Hits().Recent.HitRate()
		require.False(t, known)
		v.pass(4*time.Minute, v.inodes()...)
		rate, _ := v.tier.Hits().Recent.HitRate()
		require.Equal(t, 0.75, rate)
		v.pass(2*time.Minute, v.inodes()...)
		rate, _ = v.tier.Hits().Recent.HitRate()
		require.Equal(t, 1.0, rate)
		require.Equal(t, cold.Reads{All: 6, Missed: 1}, v.tier.Hits().Total)
	})
}
