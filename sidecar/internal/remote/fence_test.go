package remote

import (
	"context"
	"errors"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// TestPausedChangesBlockNoRead pauses more writes than a client's window holds.
func TestPausedChangesBlockNoRead(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, _ *pod, file meta.Ino) {
		renewed, renew := context.WithTimeout(t.Context(), time.Minute)
		defer renew()
		a.w.fence = func(ctx context.Context) error {
			select {
			case <-renewed.Done():
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		a.w.owner().kill()
		a.w.takeOver()
		var writes sync.WaitGroup
		for range 2 * window / minCost {
			writes.Go(func() {
				assert.NoError(t, a.do(Request{Op: OpWrite, Ino: file, Data: []byte("x")}).Err())
			})
		}
		read := Request{Op: OpRead, Ino: file, Length: MaxData}
		for range 2 {
			time.Sleep(5 * time.Second)
			assert.Empty(t, a.do(read).Data)
			assert.NoError(t, a.do(lockRequest(OpSetLock, file, cachefs.ReadLock, 1, 0)).Err())
			a.killSidecar()
		}
		assert.NoError(t, renewed.Err(), "the reads have waited for the lease")
		writes.Wait()
		require.Equal(t, "x", string(a.do(read).Data))
	})
}

// TestClosedFenceKeepsTheOwner closes the fence while an unlink is being committed.
func TestClosedFenceKeepsTheOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newUnownedWorld(t, 1)
		var closed error
		w.fence = func(context.Context) error {
			if len(w.owner().server.cfg.FS.Orphans()) > 0 {
				closed = errors.New("another site was promoted")
			}
			return closed
		}
		w.takeOver()
		a := w.addPod("a")
		file := a.create("file", syscall.S_IFREG)
		a.create("deleted", syscall.S_IFREG)
		require.ErrorIs(t, a.do(Request{Op: OpUnlink, Ino: meta.Root, Name: "deleted"}).Err(), syscall.EIO)
		require.ErrorIs(t, a.do(Request{Op: OpWrite, Ino: file, Data: []byte("x")}).Err(), syscall.EIO)

		w.setStanding(a.name, Unlisted)
		time.Sleep(time.Minute)
		require.NoError(t, w.owner().server.ctx.Err())
		require.Empty(t, w.owner().server.cfg.FS.Orphans())
		reply := w.addPod("b").do(Request{Op: OpRead, Ino: file, Length: 1})
		require.NoError(t, reply.Err())
		require.Empty(t, reply.Data)
	})
}
