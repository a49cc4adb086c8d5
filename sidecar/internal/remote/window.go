package remote

import (
	"context"

	"golang.org/x/sync/semaphore"
)

// clientWindow limits the requests of a Client that have no reply yet. Changes cannot fill it, so
// reads continue while the owner pauses changes.
type clientWindow struct{ all, changes *semaphore.Weighted }

func newClientWindow() clientWindow {
	return clientWindow{all: semaphore.NewWeighted(window), changes: semaphore.NewWeighted(changeWindow)}
}

// acquire waits for space. After an error, the window must not be used again.
func (w clientWindow) acquire(ctx context.Context, r *Request) error {
	n := cost(&r.Args, len(r.Data))
	if r.Op.ChangesVolume() {
		if err := w.changes.Acquire(ctx, n); err != nil {
			return err
		}
	}
	return w.all.Acquire(ctx, n)
}

func (w clientWindow) release(r *Request) {
	n := cost(&r.Args, len(r.Data))
	w.all.Release(n)
	if r.Op.ChangesVolume() {
		w.changes.Release(n)
	}
}
