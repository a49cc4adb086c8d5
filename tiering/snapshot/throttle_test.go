package snapshot

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/bubble"
)

type writtenStore struct {
	batches, last int64 // each call to Batches increments batches, up to last
	waiting       int
	bytes         int64
}

func (s *writtenStore) Frozen() []*store.Frozen { return make([]*store.Frozen, s.waiting) }
func (s *writtenStore) FrozenBytes() int64      { return s.bytes }

func (s *writtenStore) Batches() int64 {
	s.batches = min(s.batches+1, s.last)
	return s.batches
}

func TestThrottle(t *testing.T) {
	const work = 10 * time.Second
	for name, c := range map[string]struct {
		store        writtenStore
		step, paused time.Duration
	}{
		"idle":                         {writtenStore{waiting: 1}, time.Millisecond, 0},
		"continuous writes":            {writtenStore{waiting: 1, last: 1e9}, time.Millisecond, work},
		"single write":                 {writtenStore{waiting: 1, last: 1}, time.Millisecond, busyFor / 2},
		"slow bucket":                  {writtenStore{waiting: 1, last: 1e9}, time.Second, 10 * maxPause},
		"another snapshot is queued":   {writtenStore{waiting: 2, last: 1e9}, time.Millisecond, 0},
		"too much data is overwritten": {writtenStore{waiting: 1, last: 1e9, bytes: urgentBytes}, time.Millisecond, 0},
	} {
		bubble.Test(t, func(t *testing.T) {
			began := time.Now()
			upload := &throttle{store: &c.store, resumed: began}
			for range work / c.step {
				time.Sleep(c.step)
				upload.pause()
			}
			require.Equal(t, c.paused, time.Since(began)-work, name)
		})
	}
}
