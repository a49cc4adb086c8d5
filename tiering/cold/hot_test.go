package cold_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// TestFollowerLearnsWhatIsHot checks that chunks that the owner rereads are fetched to a follower's
// disk and stay there.
func TestFollowerLearnsWhatIsHot(t *testing.T) {
	v := newWorld(t, 1).newVolume("source", true)
	v.log = map[record.Index]store.Entry{}
	v.limit.Store(10 * fileSize)
	f := &follower{of: v.start(), fs: v.newDisk()}
	f.start()
	defer f.store.Close()
	// hotThere writes twice the limit, and then counts the follower's resident blocks of the hot
	// files.
	hotThere := func() (blocks int) {
		for range 20 {
			v.create(fileSize)
		}
		v.snapshot()
		f.apply(v.group.Store().Position().Index)
		_, err := f.tier.Round(t.Context())
		require.NoError(t, err)
		for _, ino := range v.inodes()[:3] {
			h, err := f.store.Evictor.Holding(ino, 0)
			require.NoError(t, err)
			blocks += h.Resident.Count()
		}
		return blocks
	}
	require.Zero(t, hotThere())
	for range 4 {
		v.misses(v.inodes()[:3])
	}
	require.NoError(t, f.tier.LearnHot(t.Context()))
	require.Equal(t, 3*fileSize/block, hotThere())
	echo, err := f.tier.Hot(t.Context())
	require.NoError(t, err)
	require.Empty(t, echo)
}
