package remote

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// withTwoPods runs a test with two pods and a file.
func withTwoPods(t *testing.T, test func(t *testing.T, a, b *pod, file meta.Ino)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		a, b := w.addPod("a"), w.addPod("b")
		test(t, a, b, a.create("file", syscall.S_IFREG))
	})
}

func (p *pod) cutOff() {
	p.unreachable.Store(true)
	p.connections((*pipeEnd).partition)
}

// TestReconnectingDuringACommitKeepsTheOwner checks that one client cannot interrupt the others by replacing
// its connection while its request waits for a quorum.
func TestReconnectingDuringACommitKeepsTheOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newUnownedWorld(t, 1)
		w.quorum.delay = func() time.Duration { return 500 * time.Millisecond }
		w.takeOver()
		p := w.addPod("a")
		created := make(chan error, 1)
		go func() {
			reply, err := p.try(Request{Op: OpCreate, Ino: meta.Root, Mode: syscall.S_IFREG, Name: "file"})
			created <- errors.Join(err, reply.Err())
		}()
		time.Sleep(600 * time.Millisecond) // the request was admitted, and is not yet accepted
		p.connection((*pipeEnd).reset)
		time.Sleep(5 * time.Second)
		require.NoError(t, context.Cause(w.owner().server.ctx))
		require.NoError(t, <-created)
	})
}

// TestPartitionedLockHolder checks that silence alone releases no lock, and that a holder that was fenced
// cannot write.
func TestPartitionedLockHolder(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, b *pod, file meta.Ino) {
		require.NoError(t, a.do(lockRequest(OpSetLock, file, cachefs.WriteLock, 1, 0)).Err())
		a.cutOff()
		written, locked := make(chan error), make(chan error)
		go func() {
			_, err := a.try(Request{Op: OpWrite, Ino: file, Data: []byte("late")})
			written <- err
		}()
		time.Sleep(time.Minute)
		require.ErrorIs(t, b.do(lockRequest(OpSetLock, file, cachefs.WriteLock, 1, 0)).Err(), syscall.EAGAIN)
		go func() { locked <- b.do(lockRequest(OpWaitLock, file, cachefs.WriteLock, 1, 0)).Err() }()

		a.w.setStanding(a.name, Lost)
		require.NoError(t, <-locked)
		a.unreachable.Store(false)
		require.ErrorIs(t, <-written, ErrFenced)
		require.Empty(t, b.do(Request{Op: OpRead, Ino: file, Length: 10}).Data)
		require.InDelta(t, 1, testutil.ToFloat64(a.w.metrics.fenced), 0)
	})
}

func TestLostClientWithoutLocksResumes(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, b *pod, file meta.Ino) {
		a.w.setStanding(a.name, Lost)
		a.w.setStanding(b.name, Lost)
		time.Sleep(lostGrace - time.Second)
		a.w.setStanding(a.name, Listed)
		time.Sleep(2 * time.Second)
		require.NoError(t, a.do(Request{Op: OpGetAttr, Ino: file}).Err())
		_, err := b.try(Request{Op: OpGetAttr, Ino: file})
		require.ErrorIs(t, err, ErrFenced)
	})
}

func TestLockWaitIsInterrupted(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, b *pod, file meta.Ino) {
		require.NoError(t, a.do(lockRequest(OpSetLock, file, cachefs.ReadLock, 1, 0)).Err())
		signal, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		r := lockRequest(OpWaitLock, file, cachefs.WriteLock, 1, 0)
		r.Interrupt = signal.Done()
		require.ErrorIs(t, b.do(r).Err(), syscall.EINTR)
		require.Zero(t, testutil.CollectAndCount(a.w.metrics.retries), "heartbeats keep the connection")

		require.NoError(t, a.do(lockRequest(OpFlush, file, cachefs.Unlock, 1, 0)).Err())
		require.NoError(t, a.do(lockRequest(OpSetLock, file, cachefs.WriteLock, 2, 0)).Err(), "the wait took no lock")
	})
}

// TestFloodOfLocks checks the limits on held locks and on waits, and that they affect only one client.
func TestFloodOfLocks(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, b *pod, file meta.Ino) {
		held := uint64(0)
		for ; a.do(lockRequest(OpSetLock, file, cachefs.WriteLock, 1, 2*held)).Errno == 0; held++ {
			require.Less(t, held, uint64(1024))
		}
		require.ErrorIs(t, a.do(lockRequest(OpSetLock, file, cachefs.WriteLock, 1, 2*held)).Err(), syscall.ENOLCK)
		require.NoError(t, b.do(lockRequest(OpSetLock, file, cachefs.WriteLock, 1, 1)).Err())

		signal, interrupt := context.WithCancel(t.Context())
		wait := lockRequest(OpWaitLock, file, cachefs.WriteLock, 1, 0)
		wait.Interrupt = signal.Done()
		var waiters sync.WaitGroup
		for range maxWaits {
			waiters.Go(func() { assert.ErrorIs(t, b.do(wait).Err(), syscall.EINTR) })
		}
		time.Sleep(time.Second)
		require.ErrorIs(t, b.do(wait).Err(), syscall.ENOLCK)
		b.create("other", syscall.S_IFREG)
		interrupt()
		waiters.Wait()
	})
}

func TestStoresAreSavedAtTheLimitOfUses(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, _ *pod, file meta.Ino) {
		for handle := uint64(1); a.do(useRequest(file, cachefs.UseMappable, handle)).Errno == 0; handle++ {
			require.Less(t, handle, uint64(1<<14))
		}
		require.NoError(t, a.do(write(file, WriteStored, 0, 1)).Err())
	})
}

// A client writes behind only within the space that the owner has granted.
func TestSyncWritesGrantNoSpace(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, _ *pod, file meta.Ino) {
		write := Request{Op: OpWrite, Ino: file, Data: []byte("x"), Flags: WriteReportSpace}
		require.Positive(t, a.do(write).Limit)
		previous := a.w.owner()
		a.w.syncWrites = true
		a.w.takeOver()
		previous.kill()
		reply := a.do(write)
		require.NoError(t, reply.Err())
		require.Zero(t, reply.Limit)
	})
}

func TestClientLimit(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, b *pod, _ meta.Ino) {
		for i := range cachefs.MaxClients - 2 {
			a.w.addPod(strconv.Itoa(i))
		}
		extra := a.w.startPod("extra")
		limited, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		require.ErrorIs(t, extra.client.Load().AwaitOwner(limited), cachefs.ErrTooManyClients)
		for range 3000 {
			time.Sleep(time.Millisecond)
			require.ErrorIs(t, extra.client.Load().Err(), cachefs.ErrTooManyClients, "also during the next attempts")
		}
		a.create("other", syscall.S_IFREG)

		a.w.setStanding(b.name, Unlisted)
		extra.create("admitted", syscall.S_IFREG)
	})
}

// TestUnlinkedFileStaysWhileInUse checks that a file is removed only after the last client that may
// have it open has said otherwise, also after a failover.
func TestUnlinkedFileStaysWhileInUse(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, b *pod, file meta.Ino) {
		all := func(inos []meta.Ino) []meta.Ino { return inos }
		a.client.Load().OnOrphans(all)
		require.NoError(t, b.do(Request{Op: OpLookup, Ino: meta.Root, Name: "file"}).Err())
		require.NoError(t, a.do(Request{Op: OpUnlink, Ino: meta.Root, Name: "file"}).Err())
		stat := Request{Op: OpGetAttr, Ino: file}
		for range 2 {
			time.Sleep(time.Minute)
			require.NoError(t, b.do(stat).Err())
			a.w.owner().kill()
			a.w.takeOver()
		}
		b.client.Load().OnOrphans(all)
		time.Sleep(time.Minute)
		require.ErrorIs(t, b.do(stat).Err(), syscall.ESTALE)
	})
}

func TestInvalidNames(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, _ *pod, _ meta.Ino) {
		for _, name := range []string{"", ".", "..", "a/b", "a\x00"} {
			r := Request{Op: OpCreate, Ino: meta.Root, Mode: syscall.S_IFREG, Name: name}
			require.ErrorIs(t, a.do(r).Err(), syscall.EINVAL, "%q", name)
		}
	})
}

// TestStalledClientsReturnTheirBudget has more clients stop in the middle of a large write than the budget allows.
func TestStalledClientsReturnTheirBudget(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, _ *pod, file meta.Ino) {
		r := Request{Op: OpWrite, Ino: file}
		header := le.AppendUint64(append([]byte(magic), version, byte(kindRequest), 0, 0), 1)
		header = le.AppendUint32(le.AppendUint32(le.AppendUint32(header, uint32(len(r.appendHead(nil)))), MaxData), 0)
		for i := range budget / MaxData {
			a.w.addPod(strconv.Itoa(i)).connection(func(e *pipeEnd) { assert.NoError(t, e.Write(r.appendHead(header))) })
		}
		time.Sleep(time.Second)
		began := time.Now()
		a.create("small requests do not wait", syscall.S_IFREG)
		require.Less(t, time.Since(began), time.Second)
		require.NoError(t, a.do(Request{Op: OpRead, Ino: file, Length: MaxData}).Err())
		require.InDelta(t, budgetTime-time.Second, time.Since(began), float64(time.Second))
	})
}

// A result of 0 would look like the end of the source.
func TestARepeatedCopyReturnsItsSize(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, _ *pod, file meta.Ino) {
		a.do(Request{Op: OpWrite, Ino: file, Data: []byte("data")})
		to := a.create("copy", syscall.S_IFREG)
		for length, want := range map[uint64]uint64{3: 3, 4: 4, 1 << 30: 4} {
			for range 2 {
				reply, err := a.client.Load().Do(&Request{Op: OpCopyRange, Unique: 100 * length, Ino: file, ToIno: to, Length: length})
				require.NoError(t, err)
				require.Equal(t, want, reply.Value)
			}
		}
	})
}
