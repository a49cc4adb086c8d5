package remote

import (
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/longtest"
)

// openFile is a kernel's attributes of a file that it has open. They outlast its sidecar.
type openFile struct {
	mu    sync.Mutex
	reply *Reply
	until time.Time
}

// readOpenFile adds the size that a read of the open log would use to the history.
func (s *simulation) readOpenFile(p *pod, f *openFile) {
	began := s.clock.Add(1)
	f.mu.Lock()
	reply, valid := f.reply, time.Now().Before(f.until)
	f.mu.Unlock()
	if !valid {
		reply = p.do(getAttr(s.log))
		c := p.client.Load()
		c.OnWithdrawal(func(w Withdrawal) {
			f.mu.Lock()
			defer f.mu.Unlock()
			if w.Leased && (w.Inos == nil || slices.Contains(w.Inos, s.log)) && c.ctx.Err() == nil {
				f.until = time.Time{}
			}
		})
		if f.mu.Lock(); c.Covers(reply.Attr()) {
			f.reply, f.until = reply, time.Now().Add(KernelCacheTime)
		}
		f.mu.Unlock()
	}
	s.historyMu.Lock()
	defer s.historyMu.Unlock()
	s.history = append(s.history, porcupine.Operation{Input: sizeStep{}, Call: began, Output: reply, Return: s.clock.Add(1)})
}

// TestSimulationOfOpenFiles checks that a kernel never reads an open file with attributes from before a write that has
// returned, while owners are replaced, sidecars are killed and connections fail.
func TestSimulationOfOpenFiles(t *testing.T) {
	for seed := range longtest.Seeds(*seeds) {
		synctest.Test(t, func(t *testing.T) {
			s := &simulation{world: newWorld(t, seed)}
			s.setUp(false)
			var stop atomic.Bool
			var readers sync.WaitGroup
			for _, p := range s.pods[:2] {
				readers.Go(func() {
					for f := new(openFile); !stop.Load(); time.Sleep(s.upTo(40)) {
						s.readOpenFile(p, f)
					}
				})
			}
			for range faultsPerSimulation {
				if time.Sleep(s.upTo(1500)); s.intN(2) == 0 {
					s.injectFault()
				}
				token := le.AppendUint16(nil, uint16(s.tokens.Add(1)))
				s.record(s.pods[2], appendStep{}, Request{Op: OpWrite, Ino: s.log, Flags: WriteAppend, Data: token})
			}
			stop.Store(true)
			readers.Wait()
			s.check(seed)
		})
	}
}

func useRequest(ino meta.Ino, u cachefs.Use, handle uint64) Request {
	return Request{Op: OpSetLock, Ino: ino, Lock: u.Lock(handle)}
}

func release(ino meta.Ino, handle uint64) Request {
	return Request{Op: OpRelease, Ino: ino, Lock: cachefs.Lock{Handle: handle}}
}

func write(ino meta.Ino, flags uint32, at uint64, data ...byte) Request {
	return Request{Op: OpWrite, Ino: ino, Flags: flags, Offset: at, Lock: cachefs.Lock{Handle: 2}, Data: data}
}

// countInPage increments the pod's byte of a page, through a map if it gets one, and otherwise with writes. It returns
// the last value that was acknowledged.
func (s *simulation) countInPage(p *pod, at uint64) (saved byte) {
	for handle := uint64(2); handle <= 40; handle += 2 {
		var page []byte
		if s.intN(3) > 0 && p.do(useRequest(s.linked, cachefs.UseMappable, handle)).Errno == 0 {
			page = p.do(Request{Op: OpRead, Ino: s.linked, Length: 3}).Data
			assert.Equal(s.t, saved, page[at], "an acknowledged byte was lost")
		}
		for range s.intN(4) {
			time.Sleep(s.upTo(200))
			q := write(s.linked, 0, at, saved+1)
			if page != nil {
				page[at] = saved + 1
				q = write(s.linked, WriteStored, 0, page...)
			}
			if reply := p.do(q); reply.Errno == 0 {
				saved++
			} else {
				assert.ErrorIs(s.t, reply.Err(), syscall.EBUSY)
			}
		}
		p.do(release(s.linked, handle))
		time.Sleep(s.upTo(400))
	}
	return saved
}

// TestSimulationOfMaps checks that the writeback of a page never undoes another pod's write, with the faults of
// TestSimulation.
func TestSimulationOfMaps(t *testing.T) {
	for seed := range longtest.Seeds(*seeds) {
		synctest.Test(t, func(t *testing.T) {
			s := &simulation{world: newWorld(t, seed)}
			s.setUp(false)
			saved := make([]byte, len(s.pods))
			s.pods[0].do(write(s.linked, 0, 0, saved...))
			var running atomic.Int32
			for i, p := range s.pods {
				running.Add(1)
				go func() {
					defer running.Add(-1)
					saved[i] = s.countInPage(p, uint64(i))
				}()
			}
			for ; running.Load() > 0; time.Sleep(s.upTo(4000)) {
				s.injectFault()
			}
			s.owner().kill()
			s.takeOver()
			got := s.addPod("reader").do(Request{Op: OpRead, Ino: s.linked, Length: 3}).Data
			require.Equal(t, saved, got, "seed %d: an acknowledged byte was lost", seed)
			require.NotContains(t, saved, byte(0))
		})
	}
}

func TestAClosedLockIsFree(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, b *pod, file meta.Ino) {
		flock := Request{Op: OpSetLock, Ino: file, Lock: cachefs.Lock{Type: cachefs.WriteLock, Flock: true, Owner: 1, Handle: 2}}
		require.Zero(t, a.do(flock).Errno)
		time.Sleep(closeTime)
		began := time.Now()
		require.ErrorIs(t, b.do(flock).Err(), syscall.EAGAIN)
		require.Less(t, time.Since(began), promptly)

		a.do(Request{Op: OpFlush, Ino: file, Lock: cachefs.Lock{Owner: 9, Handle: 2}})
		var kernel sync.WaitGroup
		defer kernel.Wait()
		kernel.Go(func() {
			time.Sleep(closeTime / 2)
			a.do(release(file, 2))
		})
		require.Zero(t, b.do(flock).Errno)
	})
}

func TestASplitAppendStaysWholeAcrossOwners(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, b *pod, file meta.Ino) {
		a.do(write(file, WriteAppend|WriteUnfinished, 0, 'a'))
		var other sync.WaitGroup
		other.Go(func() { b.do(write(file, WriteAppend, 0, 'b')) })
		time.Sleep(time.Second)
		a.w.owner().kill()
		a.w.takeOver()
		time.Sleep(5 * time.Second)
		a.do(write(file, WriteAppend, 0, 'A'))
		other.Wait()
		require.Equal(t, "aAb", string(a.do(Request{Op: OpRead, Ino: file, Length: 9}).Data))
	})
}

func TestChangeList(t *testing.T) {
	l, own, other := newChangeList(), &cachefs.Client{}, &cachefs.Client{}
	_, position, complete := l.since(0, own)
	require.False(t, complete)
	for range 2 { // a repeated change is listed again
		l.add(6, own)
		l.add(7, other)
		var inos []meta.Ino
		inos, position, complete = l.since(position, own)
		require.True(t, complete)
		require.Equal(t, []meta.Ino{7}, inos)
	}
	for ino := range meta.Ino(10 * maxListed) {
		l.add(ino, other)
	}
	_, _, complete = l.since(position, own)
	require.False(t, complete)
	require.Len(t, l.entries, maxListed)
}
