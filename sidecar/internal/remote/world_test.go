package remote

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// world is a shared volume with real Servers, Clients and file systems, and a simulated quorum and
// network. It must run in a synctest bubble.
type world struct {
	t          *testing.T
	quorum     quorum
	metrics    *Metrics
	running    sync.WaitGroup
	sole       bool                        // the volume is not shared
	syncWrites bool                        // of new owners
	disk       meta.Ino                    // if not 0, new owners serve this file as a raw disk
	fence      func(context.Context) error // of new owners; may be nil
	limiter    Limiter                     // of new owners; may be nil
	start      time.Time
	grantLimit int         // of new owners
	uncached   atomic.Bool // status.format is too low for grants
	stalls     atomic.Bool // some steps take far longer than the others

	mu       sync.Mutex
	rand     *rand.Rand
	owners   []*owner // oldest first; an owner's address is its index
	standing map[string]Standing
}

type owner struct {
	server *Server
	kill   context.CancelFunc
}

func newWorld(t *testing.T, seed uint64) *world {
	w := newUnownedWorld(t, seed)
	w.takeOver()
	return w
}

func newUnownedWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, start: time.Now(), metrics: NewMetrics(), rand: rand.New(rand.NewPCG(seed, 0)), standing: map[string]Standing{}}
	w.quorum.delay = w.delay
	t.Cleanup(w.running.Wait)
	return w
}

// clock returns a Clock that runs at a percentage of the real rate.
func (w *world) clock(percent time.Duration) Clock {
	return func() time.Duration { return time.Since(w.start) * percent / 100 }
}

func (w *world) intN(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rand.IntN(n)
}

func (w *world) delay() time.Duration {
	if w.stalls.Load() && w.intN(12) == 0 {
		return time.Duration(w.intN(400_000)) * time.Microsecond
	}
	return time.Duration(1+w.intN(2000)) * time.Microsecond
}

// takeOver starts a new owner. The previous one continues until it notices.
func (w *world) takeOver() {
	log, logger := w.quorum.takeOver(), slog.New(slog.DiscardHandler)
	fs, err := cachefs.Open(w.t.Context(), cachefs.Config{Log: log, State: log, Epoch: log.epoch, Size: 1 << 30,
		Incarnation: record.Incarnation(log.epoch), Session: cachefs.SharedSession, SoleClient: w.sole,
		Now: time.Now, Logger: logger}, true)
	require.NoError(w.t, err)
	ctx, kill := context.WithCancel(w.t.Context())
	metrics, _ := w.metrics.Own("volume")
	var device *cachefs.Device
	if w.disk != 0 {
		device = fs.Device(w.disk)
	}
	o := &owner{kill: kill, server: NewServer(ctx, ServerConfig{FS: fs, Confirm: log.confirm, Standing: w.standingOf,
		Sole: w.sole, SyncWrites: w.syncWrites, Device: device, Fence: w.fence, Limiter: w.limiter,
		Clock: w.clock(100), grantLimit: w.grantLimit,
		Caching: func() bool { return !w.uncached.Load() }, Metrics: metrics, Logger: logger})}
	w.running.Go(func() {
		defer fs.Close()
		if err := o.server.Run(); !errors.Is(err, errReplaced) {
			assert.ErrorIs(w.t, err, context.Canceled)
			assert.Error(w.t, ctx.Err(), "an owner that was neither replaced nor killed has ended: %v", err)
		}
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	w.owners = append(w.owners, o)
}

func (w *world) owner() *owner {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.owners[len(w.owners)-1]
}

func (w *world) standingOf(pod string) Standing {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.standing[pod]
}

func (w *world) setStanding(pod string, s Standing) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.standing[pod] = s
}

// addresses lists the three newest owners.
func (w *world) addresses() (all []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := max(len(w.owners)-3, 0); i < len(w.owners); i++ {
		all = append(all, strconv.Itoa(i))
	}
	return all
}

func (w *world) dial(address string) (*pipeEnd, error) {
	i, _ := strconv.Atoi(address)
	w.mu.Lock()
	s := w.owners[i].server
	w.mu.Unlock()
	if s.ctx.Err() != nil {
		return nil, syscall.ECONNREFUSED
	}
	client, server := newPipe(w.t.Context(), w.delay)
	go func() {
		defer server.Close()
		if h, err := ReadHello(server); err == nil {
			s.Serve(w.t.Context(), h, func() error {
				if w.sole && w.standingOf(h.Pod) == Unlisted {
					return ErrUnlisted
				}
				return nil
			})
		}
	}()
	return client, nil
}

// pod is a kernel with a mount. It sends pending requests again when its sidecar is replaced.
type pod struct {
	w           *world
	name        string
	session     uint64
	addresses   func() []string
	dial        func(address string) (*pipeEnd, error)
	unique      atomic.Uint64
	unreachable atomic.Bool             // new connections fail
	released    bool                    // the sidecar is of a release that does not cache
	idleUntil   atomic.Int64            // see simulation.readMostly
	slowBy      time.Duration           // percentage by which the pod's clock is slow
	control     atomic.Pointer[pipeEnd] // the latest control connection
	client      atomic.Pointer[Client]
}

// addPod returns a pod whose mount is attached.
func (w *world) addPod(name string) *pod {
	p := w.startPod(name)
	require.NoError(w.t, p.client.Load().AwaitOwner(w.t.Context()))
	return p
}

func (w *world) startPod(name string) *pod {
	p := &pod{w: w, name: name, session: 7, addresses: w.addresses, dial: w.dial}
	p.start()
	return p
}

func (p *pod) start() {
	p.w.setStanding(p.name, Listed)
	p.startSidecar(true)
	p.w.t.Cleanup(func() { p.client.Load().Close() })
}

func (p *pod) startSidecar(isNew bool) {
	dial := func(_ context.Context, address string) (Conn, error) {
		if p.unreachable.Load() {
			return nil, syscall.EHOSTUNREACH
		}
		e, err := p.dial(address)
		if err != nil {
			return nil, err
		}
		e.onControl = func() { p.control.Store(e) }
		return e, nil
	}
	p.client.Store(NewClient(ClientConfig{Volume: "volume", Pod: p.name, Session: p.session, New: isNew, Sole: p.w.sole, Dial: dial,
		Addresses: p.addresses, Clock: p.w.clock(100 - p.slowBy), uncached: p.released, Metrics: p.w.metrics, Logger: slog.New(slog.DiscardHandler)}))
}

// connection calls fault with the pod's end of its connection, if it has one.
func (p *pod) connection(fault func(*pipeEnd)) {
	c := p.client.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.link != nil {
		fault(c.link.f.conn.(*pipeEnd))
	}
}

// controlConnection is like connection, for the latest control connection.
func (p *pod) controlConnection(fault func(*pipeEnd)) {
	if e := p.control.Load(); e != nil {
		fault(e)
	}
}

// connections calls fault for both connections.
func (p *pod) connections(fault func(*pipeEnd)) {
	p.controlConnection(fault)
	p.connection(fault)
}

// killSidecar replaces the sidecar. The owner may not notice that the old connection has ended.
func (p *pod) killSidecar() {
	p.connections((*pipeEnd).reset)
	p.client.Load().Close()
	p.startSidecar(false)
}

// try sends a request until it has a reply, or the mount is fenced.
func (p *pod) try(r Request) (Reply, error) {
	for r.Unique = p.unique.Add(2); ; time.Sleep(time.Millisecond) {
		c := p.client.Load()
		reply, err := c.Do(&r)
		if reply.Saved {
			c.Delivered(r.Unique)
		}
		if !errors.Is(err, ErrClosed) || p.w.t.Context().Err() != nil {
			return reply, err
		}
	}
}

// do is like try, for a mount that must not be fenced. It may be called from any goroutine.
func (p *pod) do(r Request) *Reply {
	reply, err := p.try(r)
	assert.NoError(p.w.t, err)
	return &reply
}

func (p *pod) create(name string, kind uint32) meta.Ino {
	reply := p.do(Request{Op: OpCreate, Ino: meta.Root, Mode: kind | 0o777, Name: name})
	require.NoError(p.w.t, reply.Err())
	return reply.Ino
}

// lockRequest locks or unlocks one byte.
func lockRequest(op Op, ino meta.Ino, kind cachefs.LockType, owner, at uint64) Request {
	return Request{Op: op, Ino: ino, Lock: cachefs.Lock{Type: kind, Owner: owner, Start: at, End: at}}
}

func lookup(dir meta.Ino, name string) Request {
	return Request{Op: OpLookup, Ino: dir, Name: name}
}

func getAttr(ino meta.Ino) Request { return Request{Op: OpGetAttr, Ino: ino} }

func readDir(dir meta.Ino, after uint64) Request {
	return Request{Op: OpReadDir, Ino: dir, Offset: after, Length: 4096}
}

// count returns a metric of the world's volume.
func count(metric *prometheus.CounterVec) int {
	return int(testutil.ToFloat64(metric.WithLabelValues("volume")))
}
