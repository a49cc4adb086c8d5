package cold

import (
	"context"
	"sync"

	"github.com/remora-storage/remora/cachefs/meta"
)

type chunkID struct {
	ino   meta.Ino
	chunk uint64
}

// chunkLocks admits one download for each chunk, and maxDownloads in total.
type chunkLocks struct {
	held sync.Map // chunkID to a channel that is closed on unlock

	once  sync.Once
	slots chan struct{} // semaphore
}

func (l *chunkLocks) lock(ctx context.Context, id chunkID) (unlock func(), err error) {
	l.once.Do(func() { l.slots = make(chan struct{}, maxDownloads) })
	mine := make(chan struct{})
	for {
		other, taken := l.held.LoadOrStore(id, mine)
		if !taken {
			break
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	release := func() { l.held.Delete(id); close(mine) }
	select {
	case l.slots <- struct{}{}:
		return func() { <-l.slots; release() }, nil
	case <-ctx.Done():
		release()
		return nil, ctx.Err()
	}
}
