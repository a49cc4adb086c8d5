package remote

import (
	"log/slog"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

const (
	localSession = 7
	mkdirUnique  = 2
)

var mkdir = Request{Op: OpCreate, Ino: meta.Root, Mode: syscall.S_IFDIR | 0o777, Name: "dir"}

// afterLocalOwner runs a test with a volume whose local owner has left an open, unlinked file and an
// undelivered response to mkdir. Two keepers have owned the volume since.
func afterLocalOwner(t *testing.T, test func(t *testing.T, w *world, open meta.Ino)) {
	synctest.Test(t, func(t *testing.T) {
		w := newUnownedWorld(t, 1)
		log := w.quorum.takeOver()
		fs, err := cachefs.Open(t.Context(), cachefs.Config{Log: log, State: log, Epoch: log.epoch, Size: 1 << 30, Incarnation: 1,
			Session: localSession, NewSession: true, Now: time.Now, Logger: slog.New(slog.DiscardHandler)}, true)
		require.NoError(t, err)
		open, err := fs.Tmpfile(&cachefs.Caller{}, meta.Root, cachefs.Node{Mode: syscall.S_IFREG})
		require.NoError(t, err)
		_, err = fs.Create(&cachefs.Caller{Unique: mkdirUnique}, meta.Root, mkdir.Name, cachefs.Node{Mode: mkdir.Mode})
		require.NoError(t, err)
		require.NoError(t, fs.Sync(t.Context(), &cachefs.Caller{}))
		fs.Close()

		w.sole = true
		w.takeOver()
		first := w.owner()
		require.NoError(t, first.server.cfg.FS.Barrier())
		require.NoError(t, first.server.cfg.FS.Sync(t.Context(), &cachefs.Caller{}))
		time.Sleep(time.Minute)
		first.kill()
		w.takeOver()
		test(t, w, open.Ino)
	})
}

// mount returns a pod of a volume that is not shared.
func (w *world) mount(name string, session uint64, standing Standing, isNew bool) *pod {
	w.setStanding(name, standing)
	p := &pod{w: w, name: name, session: session, addresses: w.addresses, dial: w.dial}
	p.startSidecar(isNew)
	w.t.Cleanup(func() { p.client.Load().Close() })
	return p
}

func TestAContinuedMountKeepsItsResponsesAndFiles(t *testing.T) {
	afterLocalOwner(t, func(t *testing.T, w *world, open meta.Ino) {
		p := w.mount("a", localSession, Continued, false)
		require.NoError(t, p.do(mkdir).Err(), "the resent request")
		require.ErrorIs(t, p.do(mkdir).Err(), syscall.EEXIST)
		require.NoError(t, p.do(Request{Op: OpLink, Ino: open, ToIno: meta.Root, Name: "linked"}).Err())
	})
}

func TestAnotherMountInheritsNothing(t *testing.T) {
	afterLocalOwner(t, func(t *testing.T, w *world, open meta.Ino) {
		_, err := w.mount("stale", localSession, Listed, false).try(mkdir)
		require.ErrorIs(t, err, ErrFenced, "its changes may have been lost")

		p := w.mount("b", localSession+1, Listed, true)
		require.NoError(t, p.client.Load().AwaitOwner(t.Context()))
		w.owner().kill()
		w.takeOver()
		require.ErrorIs(t, p.do(mkdir).Err(), syscall.EEXIST, "a request with the same ID")
		NewMount(p.client.Load()).AskKernel(func(meta.Ino) bool { return false })
		time.Sleep(time.Minute)
		require.ErrorIs(t, p.do(Request{Op: OpGetAttr, Ino: open}).Err(), syscall.ESTALE)
	})
}

func TestAGuestTakesOverTheSoleClient(t *testing.T) {
	afterLocalOwner(t, func(t *testing.T, w *world, _ meta.Ino) {
		first := w.mount("a", localSession, Continued, false)
		first.do(Request{Op: OpStatfs})
		guest := w.mount("guest", localSession, Unlisted, false)
		w.setStanding("a", Unlisted)
		time.Sleep(listingTimeout / 2)
		w.setStanding("guest", Listed)
		require.NoError(t, guest.do(mkdir).Err())
		_, err := first.try(mkdir)
		require.ErrorIs(t, err, ErrFenced)
	})
}
