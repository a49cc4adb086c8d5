package remote

import (
	"flag"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/longtest"
)

var seeds = flag.Uint64("seeds", 10, "number of simulations")

const (
	tokenSize       = 2
	callsPerProcess = 60 // the appends of all processes fit into an inline file
)

// simulation is a world in which processes make random calls, and the history of those calls.
type simulation struct {
	*world
	pods   []*pod
	log    meta.Ino
	dirs   [3]meta.Ino // the root, and the two directories that are moved
	tokens atomic.Uint32
	clock  atomic.Int64 // orders calls and returns, which often have the same simulated time

	historyMu sync.Mutex
	history   []porcupine.Operation
}

// TestSimulation checks that calls are linearizable and take effect once, while owners are replaced,
// sidecars are killed and connections fail. A seed does not fix the order of goroutines.
func TestSimulation(t *testing.T) {
	calls, owners := 0, 0
	for seed := range longtest.Seeds(*seeds) {
		synctest.Test(t, func(t *testing.T) {
			s := &simulation{world: newWorld(t, seed)}
			s.run()
			require.True(t, porcupine.CheckOperations(model, s.history), "seed %d: the history is not linearizable", seed)
			s.checkAppends(seed)
			calls, owners = calls+len(s.history), owners+len(s.owners)
		})
	}
	t.Logf("%d calls, %d owners", calls, owners)
}

func (s *simulation) run() {
	for i := range 3 {
		s.pods = append(s.pods, s.addPod(strconv.Itoa(i)))
	}
	first := s.pods[0]
	s.log = first.create("log", syscall.S_IFREG)
	s.dirs = [...]meta.Ino{meta.Root, first.create("dir0", syscall.S_IFDIR), first.create("dir1", syscall.S_IFDIR)}
	s.stalls.Store(true)
	var running atomic.Int32
	for id := range 2 * len(s.pods) {
		running.Add(1)
		go func() {
			defer running.Add(-1)
			for range callsPerProcess {
				time.Sleep(s.delay())
				s.act(s.pods[id/2], uint64(id+1))
			}
		}()
	}
	for deadline := time.Now().Add(time.Hour); running.Load() > 0; s.injectFault() {
		require.True(s.t, time.Now().Before(deadline), "the calls do not complete")
		time.Sleep(time.Duration(s.intN(1500)) * time.Millisecond)
	}
}

func (s *simulation) injectFault() {
	p := s.pods[s.intN(len(s.pods))]
	switch s.intN(8) {
	case 0, 1:
		s.owner().kill()
		s.takeOver()
	case 2, 3: // the other pods stay with an owner that does not know that it was replaced
		s.takeOver()
		p.connection((*pipeEnd).reset)
	case 4:
		p.connection((*pipeEnd).partition)
	case 5:
		p.killSidecar()
	default:
		p.connection((*pipeEnd).reset)
	}
}

// record makes a call, and adds it to the history.
func (s *simulation) record(p *pod, call step, r Request) *Reply {
	began := s.clock.Add(1)
	reply := p.do(r)
	s.historyMu.Lock()
	defer s.historyMu.Unlock()
	s.history = append(s.history, porcupine.Operation{Input: call, Call: began, Output: &reply.Result, Return: s.clock.Add(1)})
	return reply
}

// act makes a random call on behalf of a process.
func (s *simulation) act(p *pod, process uint64) {
	name, to := s.intN(3), s.intN(3)
	named := func(op Op, name string) Request {
		return Request{Args: Args{Op: op, Ino: meta.Root, ToIno: meta.Root, Mode: syscall.S_IFREG}, Name: name, ToName: strconv.Itoa(to)}
	}
	switch s.intN(14) {
	case 0:
		s.record(p, createStep{name}, named(OpCreate, strconv.Itoa(name)))
	case 1:
		s.record(p, unlinkStep{name}, named(OpUnlink, strconv.Itoa(name)))
	case 2:
		s.record(p, renameStep{name, to}, named(OpRename, strconv.Itoa(name)))
	case 3, 4, 5:
		s.record(p, lookupStep{name}, named(OpLookup, strconv.Itoa(name)))
	case 6, 7:
		token := le.AppendUint16(nil, uint16(s.tokens.Add(1)))
		s.record(p, appendStep{}, Request{Args: Args{Op: OpWrite, Ino: s.log, Flags: WriteAppend}, Data: token})
	case 8:
		s.moveDirectory(p)
	case 9:
		s.lockAndUnlock(p, process)
	default:
		s.record(p, sizeStep{}, named(OpLookup, "log"))
	}
}

// moveDirectory moves one directory into the other, or back to the root.
func (s *simulation) moveDirectory(p *pod) {
	dir := s.intN(2)
	move, name := moveDirStep{dir: dir, to: 2 - dir}, fmt.Sprint("dir", dir)
	if s.intN(2) == 0 {
		move.from, move.to = move.to, move.from
	}
	s.record(p, move, Request{Args: Args{Op: OpRename, Ino: s.dirs[move.from], ToIno: s.dirs[move.to]}, Name: name, ToName: name})
}

func (s *simulation) lockAndUnlock(p *pod, process uint64) {
	op := OpSetLock + Op(s.intN(2))
	if s.record(p, lockStep{process, op == OpWaitLock}, lockRequest(op, s.log, cachefs.WriteLock, process, 0)).Errno == 0 {
		time.Sleep(10 * s.delay())
		s.record(p, unlockStep{}, lockRequest(OpSetLock, s.log, cachefs.Unlock, process, 0))
	}
}

// checkAppends checks that the next owner has every token once.
func (s *simulation) checkAppends(seed uint64) {
	s.owner().kill()
	s.takeOver()
	data := s.addPod("reader").do(Request{Args: Args{Op: OpRead, Ino: s.log, Length: MaxData}}).Data
	var want, got []uint16
	for token := range s.tokens.Load() {
		want = append(want, uint16(token+1))
	}
	for token := range slices.Chunk(data, tokenSize) {
		got = append(got, le.Uint16(token))
	}
	slices.Sort(got)
	require.Equal(s.t, want, got, "seed %d: an append was lost or repeated", seed)
}
