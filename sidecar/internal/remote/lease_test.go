package remote

import (
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/internal/remote/internal/grants"
)

// exhaustBudget blocks the owner's reader of a pod's connection for budgetTime.
func (w *world) exhaustBudget(p *pod, file meta.Ino) {
	all := w.owner().server.budget
	if all.TryAcquire(budget) {
		time.AfterFunc(budgetTime, func() { all.Release(budget) })
		w.running.Go(func() { _, _ = p.try(Request{Op: OpRead, Ino: file, Length: MaxData}) })
	}
}

// requests makes some calls, and returns how many of them went to the owner.
func (p *pod) requests(calls ...Request) int {
	before := count(p.w.metrics.requests)
	for _, r := range calls {
		p.do(r)
	}
	return count(p.w.metrics.requests) - before
}

// hold makes a pod cache a file, under a new lease.
func (p *pod) hold(file meta.Ino) {
	time.Sleep(grants.OwnerLease)
	p.do(getAttr(file))
	require.Zero(p.w.t, p.requests(getAttr(file)))
}

// timeToAppend returns how long a change of a file takes.
func (p *pod) timeToAppend(file meta.Ino) time.Duration {
	began := time.Now()
	require.NoError(p.w.t, p.do(Request{Op: OpWrite, Ino: file, Flags: WriteAppend, Data: []byte("x")}).Err())
	return time.Since(began)
}

const promptly = 50 * time.Millisecond

func TestRepeatedCallsNeedNoRequests(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, b *pod, file meta.Ino) {
		dir := a.create("dir", syscall.S_IFDIR)
		for i := range 3 {
			a.do(Request{Op: OpCreate, Ino: dir, Mode: syscall.S_IFREG, Name: strconv.Itoa(i)})
		}
		calls := []Request{lookup(meta.Root, "file"), lookup(meta.Root, "missing"), readDir(dir, 0),
			{Op: OpGetXattr, Ino: file, Name: "user.a"}, {Op: OpListXattr, Ino: file}}
		require.Equal(t, len(calls), b.requests(calls...))
		require.Zero(t, b.requests(getAttr(file), lookup(dir, "1"), lookup(dir, "3"), readDir(dir, 3)), "the replies have covered these")
		time.Sleep(time.Hour)
		require.Zero(t, b.requests(calls...), "one renewal revives the cache")

		a.do(Request{Op: OpUnlink, Ino: dir, Name: "0"})
		require.Zero(t, b.requests(lookup(dir, "1")), "a change of a directory leaves its other entries cached")
		require.Equal(t, 2, b.requests(lookup(dir, "0"), lookup(dir, "0")), "a directory that is changing is not granted")
		time.Sleep(time.Second)
		require.Equal(t, 1, b.requests(lookup(dir, "0"), lookup(dir, "0")))
	})
}

func TestNothingIsCachedBeforeAllReplicasCanWaitForLeases(t *testing.T) {
	withTwoPods(t, func(t *testing.T, _, b *pod, file meta.Ino) {
		b.w.uncached.Store(true)
		require.Equal(t, 2, b.requests(getAttr(file), getAttr(file)))
		b.w.uncached.Store(false)
		require.Equal(t, 1, b.requests(getAttr(file), getAttr(file)))
	})
}

func TestUnresponsiveClientDelaysOthersOnce(t *testing.T) {
	for name, fault := range map[string]func(*pod){
		"partitioned":    (*pod).cutOff,
		"frozen":         func(p *pod) { p.connections(func(e *pipeEnd) { e.stall(5 * time.Second) }) },
		"seen as closed": func(p *pod) { p.unreachable.Store(true); p.connections(func(e *pipeEnd) { e.peer.reset() }) },
	} {
		t.Run(name, func(t *testing.T) {
			withTwoPods(t, func(t *testing.T, a, b *pod, file meta.Ino) {
				other := a.create("other", syscall.S_IFREG)
				b.do(getAttr(other))
				b.hold(file)
				fault(b)
				require.InDelta(t, grants.OwnerLease, a.timeToAppend(file), float64(promptly))
				require.False(t, b.client.Load().HasCached(new(getAttr(other))), "the lease has ended")
				require.Less(t, a.timeToAppend(other), promptly)
				require.Equal(t, 1, count(a.w.metrics.expiredLeases))

				b.unreachable.Store(false)
				time.Sleep(grants.Penalty / 2)
				require.Equal(t, 2, b.requests(getAttr(file), getAttr(file)))
				time.Sleep(grants.Penalty / 2)
				b.hold(file)
			})
		})
	}
}

func TestClientsThatHaveNoCacheDelayNobody(t *testing.T) {
	for name, event := range map[string]func(*pod){
		"an idle one is cut off": func(p *pod) { time.Sleep(grants.OwnerLease); p.cutOff() },
		"a sidecar exits":        func(p *pod) { p.client.Load().Close() },
		// Its kernel can use attributes for that long.
		"a sidecar is restarted": func(p *pod) { p.killSidecar(); time.Sleep(kernelCacheLimit) },
	} {
		t.Run(name, func(t *testing.T) {
			withTwoPods(t, func(t *testing.T, a, b *pod, file meta.Ino) {
				b.hold(file)
				event(b)
				require.Less(t, a.timeToAppend(file), promptly)
			})
		})
	}
}

func TestRecallsBypassTheBudget(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, b *pod, file meta.Ino) {
		b.hold(file)
		b.w.exhaustBudget(b, file)
		time.Sleep(promptly)
		require.Less(t, a.timeToAppend(file), promptly)
	})
}

func TestNewOwnerWaitsOnlyForAbsentClients(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, b *pod, file meta.Ino) {
		a.w.owner().kill()
		a.w.takeOver()
		require.Less(t, a.timeToAppend(file), time.Second)

		b.hold(file)
		b.cutOff()
		a.w.owner().kill()
		a.w.takeOver()
		require.InDelta(t, grants.Inherited, a.timeToAppend(file), float64(promptly))
	})
}

func TestFencingWaitsForTheLease(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, b *pod, file meta.Ino) {
		b.hold(file)
		b.cutOff()
		a.w.setStanding(b.name, Unlisted)
		time.Sleep(grants.Lease)
		require.Len(t, a.w.owner().server.cfg.FS.Clients(), 2)
		time.Sleep(time.Second)
		require.Len(t, a.w.owner().server.cfg.FS.Clients(), 1)
	})
}

// A pod on a lost node may still reach the owner.
func TestABusyClientCannotEvadeFencing(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, b *pod, file meta.Ino) {
		require.NoError(t, b.do(lockRequest(OpSetLock, file, cachefs.WriteLock, 1, 0)).Err())
		b.hold(file)
		a.w.setStanding(b.name, Lost)
		var err error
		for began := time.Now(); err == nil && time.Since(began) < grants.OwnerLease; time.Sleep(time.Millisecond) {
			_, err = b.try(getAttr(file))
		}
		require.ErrorIs(t, err, ErrFenced)
	})
}

func TestMountWorksWithoutAControlConnection(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, _ *pod, file meta.Ino) {
		p, refusing := &pod{w: a.w, name: "c", session: 7, addresses: a.w.addresses}, time.Now().Add(time.Minute)
		p.dial = func(address string) (*pipeEnd, error) {
			e, err := a.w.dial(address)
			if err == nil { // only the owner accepts connections
				e.drops = func(int) bool { return p.control.Load() == e && time.Now().Before(refusing) }
			}
			return e, err
		}
		p.start()
		require.Equal(t, 2, p.requests(getAttr(file), getAttr(file)))
		time.Sleep(2 * time.Minute)
		p.hold(file)
	})
}

func TestAFailedControlConnectionIsReplaced(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, b *pod, file meta.Ino) {
		b.hold(file)
		before, err := b.client.Load().await(t.Context())
		require.NoError(t, err)
		b.controlConnection((*pipeEnd).reset)
		time.Sleep(time.Second)
		require.Equal(t, 1, b.requests(getAttr(file), getAttr(file)), "the new cache starts empty")
		require.Less(t, a.timeToAppend(file), promptly)
		require.False(t, before.ended())

		s := a.w.owner().server
		s.mu.Lock()
		overtaken := &Hello{Pod: b.name, token: s.connections[b.name].token + 1}
		s.mu.Unlock()
		c, _ := s.openControl(overtaken, func() error { return nil })
		require.Nil(t, c, "a late hello would end the recalls of a cache that is in use")
	})
}

func TestCreateOpensAnExistingFile(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, b *pod, file meta.Ino) {
		open := &Request{Op: OpCreate, Unique: 1001, Ino: meta.Root, Mode: syscall.S_IFREG, Flags: CreateOrWrite | CreateOrTruncate, Name: "file"}
		for _, size := range []uint64{0, 1} { // the second is a retry, which must not truncate
			a.timeToAppend(file)
			reply, err := b.client.Load().Do(open)
			require.NoError(t, err)
			require.Equal(t, []uint64{uint64(file), size}, []uint64{uint64(reply.Ino), reply.Inode.Size})
		}
		open.Flags = 0
		require.ErrorIs(t, b.do(*open).Err(), syscall.EEXIST)
	})
}
