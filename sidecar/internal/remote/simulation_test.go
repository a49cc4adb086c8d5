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
	linked meta.Ino    // the file that gets hard links
	names  meta.Ino    // the directory of the names 0 to 2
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
			s.setUp(seed%3 == 1)
			s.run()
			s.check(seed)
			calls, owners = calls+len(s.history), owners+len(s.owners)
		})
	}
	t.Logf("%d calls, %d owners", calls, owners)
}

// setUp starts three pods. The clock of the first is as slow as allowed, and the last may be of an earlier release.
func (s *simulation) setUp(withReleased bool) {
	for i := range 3 {
		p := &pod{w: s.world, name: strconv.Itoa(i), session: 7, addresses: s.addresses, dial: s.dial, released: withReleased && i == 2}
		if i == 0 {
			p.slowBy = 9
		}
		p.start()
		s.pods = append(s.pods, p)
	}
	first := s.pods[0]
	s.log, s.linked, s.names = first.create("log", syscall.S_IFREG), first.create("linked", syscall.S_IFREG), first.create("names", syscall.S_IFDIR)
	s.dirs = [...]meta.Ino{meta.Root, first.create("dir0", syscall.S_IFDIR), first.create("dir1", syscall.S_IFDIR)}
}

func (s *simulation) run() {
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
	s.history = append(s.history, porcupine.Operation{Input: call, Call: began, Output: reply, Return: s.clock.Add(1)})
	return reply
}

// act makes a random call on behalf of a process.
func (s *simulation) act(p *pod, process uint64) {
	switch n := s.intN(18); {
	case n == 0:
		s.lockAndUnlock(p, process)
	case n < 9:
		s.change(p)
	default:
		s.read(p)
	}
}

func (s *simulation) change(p *pod) {
	name, to := s.intN(3), s.intN(3)
	named := func(op Op) Request {
		return Request{Op: op, Ino: s.names, ToIno: s.names, Mode: syscall.S_IFREG, Name: strconv.Itoa(name), ToName: strconv.Itoa(to)}
	}
	switch s.intN(8) {
	case 0:
		s.record(p, createStep{name}, named(OpCreate))
	case 1:
		s.record(p, unlinkStep{name}, named(OpUnlink))
	case 2:
		s.record(p, renameStep{name, to}, named(OpRename))
	case 3:
		s.record(p, linkStep{s.linked, name}, Request{Op: OpLink, Ino: s.linked, ToIno: s.names, Name: strconv.Itoa(name)})
	case 4:
		s.moveDirectory(p)
	case 5:
		staged := fmt.Sprint("staged", s.clock.Add(1))
		dir := p.do(Request{Op: OpCreate, Ino: meta.Root, Mode: syscall.S_IFDIR, Name: staged}).Ino
		s.record(p, replaceSiteStep{dir}, Request{Op: OpRename, Ino: meta.Root, ToIno: meta.Root, Name: staged, ToName: "site"})
	default:
		token := le.AppendUint16(nil, uint16(s.tokens.Add(1)))
		s.record(p, appendStep{}, Request{Op: OpWrite, Ino: s.log, Flags: WriteAppend, Data: token})
	}
}

func (s *simulation) read(p *pod) {
	switch name := s.intN(3); s.intN(8) {
	case 0:
		s.record(p, sizeStep{}, lookup(meta.Root, "log"))
	case 1:
		s.record(p, sizeStep{}, getAttr(s.log))
	case 2:
		s.record(p, countLinksStep{s.linked}, getAttr(s.linked))
	case 3:
		s.record(p, listStep{}, readDir(s.names, 0))
	case 4:
		s.record(p, lookupSiteStep{}, lookup(meta.Root, "site"))
	default:
		s.record(p, lookupStep{name}, lookup(s.names, strconv.Itoa(name)))
	}
}

// moveDirectory moves one directory into the other, or back to the root.
func (s *simulation) moveDirectory(p *pod) {
	dir := s.intN(2)
	move, name := moveDirStep{dir: dir, to: 2 - dir}, fmt.Sprint("dir", dir)
	if s.intN(2) == 0 {
		move.from, move.to = move.to, move.from
	}
	s.record(p, move, Request{Op: OpRename, Ino: s.dirs[move.from], ToIno: s.dirs[move.to], Name: name, ToName: name})
}

func (s *simulation) lockAndUnlock(p *pod, process uint64) {
	op := OpSetLock + Op(s.intN(2))
	if s.record(p, lockStep{process, op == OpWaitLock}, lockRequest(op, s.log, cachefs.WriteLock, process, 0)).Errno == 0 {
		time.Sleep(10 * s.delay())
		s.record(p, unlockStep{}, lockRequest(OpSetLock, s.log, cachefs.Unlock, process, 0))
	}
}

// check checks the history, and that the next owner has every token once.
func (s *simulation) check(seed uint64) {
	require.True(s.t, porcupine.CheckOperations(model, s.history), "seed %d: the history is not linearizable", seed)
	s.owner().kill()
	s.takeOver()
	data := s.addPod("reader").do(Request{Op: OpRead, Ino: s.log, Length: MaxData}).Data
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
