package datasource

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"
)

// maxCopies limits the concurrent copies, each of which keeps two packs in memory.
const maxCopies = 2

// copySlots admits maxCopies copies at a time, and one per destination namespace, so that no
// namespace can occupy all slots.
type copySlots struct {
	all        *semaphore.Weighted
	namespaces sync.Map // namespace to *semaphore.Weighted
}

func newCopySlots() *copySlots { return &copySlots{all: semaphore.NewWeighted(maxCopies)} }

// wait blocks until a copy into the namespace may start. The caller must call done when it ends.
func (s *copySlots) wait(ctx context.Context, namespace string) (done func(), _ error) {
	stored, _ := s.namespaces.LoadOrStore(namespace, semaphore.NewWeighted(1))
	own := stored.(*semaphore.Weighted)
	if err := own.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	if err := s.all.Acquire(ctx, 1); err != nil {
		own.Release(1)
		return nil, err
	}
	return func() {
		s.all.Release(1)
		own.Release(1)
	}, nil
}
