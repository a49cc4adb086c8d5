package holder

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"github.com/remora-storage/remora/internal/block"
)

// Kind is the type of an Event.
type Kind string

// These are the kinds of events.
const (
	Attached Kind = "attached" // a sidecar has received the descriptor
	Serving  Kind = "serving"  // the sidecar is serving requests
	Gone     Kind = "gone"     // the sidecar's socket connection has closed
	Remade   Kind = "remade"   // the volume was remounted; open files and bind mounts of the old mount fail
)

// Event reports a change in the state of a mount or its sidecar.
type Event struct {
	Kind   Kind
	Volume string // the name given to Add
	Target string // the mount point; set for Attached
	PID    int    // PID of the sidecar at connection time (SO_PEERCRED)
}

// Config configures a Server.
type Config struct {
	Log    *slog.Logger
	Notify func(Event)   // may be nil; called in order per volume; must not call the Server
	Grace  time.Duration // how long attach waits for the previous sidecar to exit; zero means 1 s
	Conns  int           // limit of open connections, apart from connsPerMount; zero means 64
	// Other, if set, handles operations that this package does not define. Its result is sent as
	// JSON, and its error is sent as a rejection.
	Other func(ctx context.Context, op string, line []byte) (any, error)
	// Ending reports whether the pod is terminating and starts no more containers, in which case a
	// sidecar may unmount its disk. If Ending is nil, the disk is only synced.
	Ending func(context.Context) bool
	// AwaitGuests, if set, waits for the other pods of a raw disk that are ending together with this one, and
	// reports whether there were any. The disk is then flushed again.
	AwaitGuests func(ctx context.Context, volume string) bool
	// DiskSize returns the size of a block volume as admitted for the pod. If DiskSize is nil, the
	// size in the sidecar's request is used.
	DiskSize func(volume string) int64
	// DiskFailed, if set, is called when an operation on a block volume fails.
	DiskFailed func(volume string, err *block.Error)
	// LockTable is the path of the /proc/locks that shows the pod's processes. Empty means this process's own.
	LockTable string
}

// connsPerMount is the number of connections that a mount may need at once: that of its sidecar,
// that of the sidecar's successor, and two for calls about the volume.
const connsPerMount = 4

// Server hands the mounts of one pod to its sidecar.
type Server struct {
	cfg Config

	appendsTest  sync.Once
	directWrites bool // set by appendsTest
	writebacks   sync.WaitGroup
	lockReads    *rate.Limiter // each read of the table briefly stops all locks on the node

	mu     sync.Mutex
	mounts map[string]*served
	conns  map[*net.UnixConn]struct{}
	closed bool
}

// served is a mount and the connection that currently owns it. Its fields are guarded by Server.mu.
type served struct {
	mount *Mount
	owner *conn
}

// conn is one connection of a sidecar.
type conn struct {
	*net.UnixConn
	pid    int
	volume string        // the attached volume; empty before attach
	served *served       // the mount of volume
	gone   chan struct{} // closed when the sidecar is gone
	rights rights        // descriptors received with requests

	stopWriteback context.CancelFunc // nil until the sidecar serves; see startWriteback
}

// NewServer returns a server without mounts.
func NewServer(cfg Config) *Server {
	if cfg.Grace == 0 {
		cfg.Grace = time.Second
	}
	if cfg.Conns == 0 {
		cfg.Conns = 64
	}
	if cfg.Notify == nil {
		cfg.Notify = func(Event) {}
	}
	return &Server{lockReads: rate.NewLimiter(20, 20), cfg: cfg, mounts: map[string]*served{}, conns: map[*net.UnixConn]struct{}{}}
}

// Add makes m available to the sidecar under the pod's name for the volume. The caller keeps
// ownership of m and must close it after Serve has returned.
func (s *Server) Add(volume string, m *Mount) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mounts[volume] = &served{mount: m}
}

// Remove withdraws a volume, so that no sidecar can attach to it. A sidecar that is attached is
// disconnected.
func (s *Server) Remove(volume string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if v := s.mounts[volume]; v != nil && v.owner != nil {
		v.owner.Close()
	}
	delete(s.mounts, volume)
}

// Serve serves sidecars until ctx is canceled. It then closes l and all connections, waits for
// their handlers, and returns nil.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	var handlers sync.WaitGroup
	defer s.writebacks.Wait()
	defer handlers.Wait()
	defer s.closeConns()
	stop := context.AfterFunc(ctx, func() { l.Close() })
	defer stop()
	defer l.Close() // also waits for a Close that the AfterFunc has started
	for {
		c, err := l.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("holder: %w", err)
		}
		u, ok := c.(*net.UnixConn)
		if !ok || !s.register(u) {
			c.Close()
			continue
		}
		handlers.Go(func() { s.handle(ctx, u) })
	}
}

func (s *Server) register(u *net.UnixConn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	// A tenant must not exhaust the holder's descriptors.
	if s.closed || len(s.conns) >= s.cfg.Conns+connsPerMount*len(s.mounts) {
		return false
	}
	s.conns[u] = struct{}{}
	return true
}

func (s *Server) closeConns() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for u := range s.conns {
		u.Close()
	}
}

// handle serves one connection until it closes.
func (s *Server) handle(ctx context.Context, u *net.UnixConn) {
	c := &conn{UnixConn: u, pid: peerPID(u), gone: make(chan struct{})}
	defer s.release(c)
	defer c.rights.close()
	lines := bufio.NewScanner(&rightsReader{u, &c.rights})
	lines.Buffer(nil, maxLine)
	for lines.Scan() {
		r, err := decodeRequest(lines.Bytes())
		if err == nil {
			err = s.do(ctx, c, r, lines.Bytes())
		}
		if unsent := new(net.OpError); errors.As(err, &unsent) && unsent.Op == "write" && unsent.Net == "unix" {
			return // the client is gone; an exiting sidecar always has a watch pending
		}
		if err != nil {
			s.cfg.Log.Warn("mount holder rejected a sidecar request", "volume", r.Volume, "pid", c.pid, "err", err)
			b, _ := line(rejection(err))
			if _, err := u.Write(b); err != nil {
				return
			}
		}
	}
	_ = lines.Err() // a killed sidecar resets its connection, which is like a close
}

// do executes one request and sends the response, or returns the reason for rejecting the request.
func (s *Server) do(ctx context.Context, c *conn, r request, text []byte) error {
	switch r.Op {
	case "attach":
		return s.attach(ctx, c, r)
	case "offer":
		return s.offer(ctx, c, r)
	case "disk":
		return s.doDisk(ctx, c, r)
	case "locks":
		return s.doLocks(ctx, c, r)
	case "usage":
		return s.doUsage(ctx, c, r)
	case "init", "requests", "ready", "lost":
		return s.doAttached(ctx, c, r)
	}
	if s.cfg.Other == nil {
		return Reject(CodeUnsupported, "unknown op %q; allowed: attach, offer, disk, usage, init, requests, ready and lost", r.Op)
	}
	a, err := s.cfg.Other(ctx, r.Op, text)
	if err != nil {
		return err
	}
	b, err := line(a)
	if err == nil {
		_, err = c.Write(b)
	}
	return err
}

func (s *Server) doAttached(ctx context.Context, c *conn, r request) error {
	m, err := s.mountOf(c)
	if err != nil {
		return err
	}
	switch r.Op {
	case "init":
		err = m.storeInit(r.Init, r.Reply)
	case "requests":
		err = m.keepRequests(c.rights.take())
	case "ready":
		err = m.setReady()
	case "lost":
		m.setLost()
	}
	if err != nil {
		return err
	}
	if r.Op == "ready" {
		s.startWriteback(ctx, c, m)
		s.cfg.Notify(Event{Kind: Serving, Volume: c.volume, PID: c.pid})
	}
	b, _ := line(response{OK: true})
	_, err = c.Write(b)
	return err
}

func (s *Server) mountOf(c *conn) (*Mount, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.volume == "" {
		return nil, Reject(CodeInvalid, "attach a volume first")
	}
	return c.served.mount, nil
}

// offer accepts the FUSE descriptor from a sidecar that kept serving while no holder was running.
func (s *Server) offer(ctx context.Context, c *conn, r request) error {
	fd := c.rights.take()
	if fd < 0 {
		return Reject(CodeInvalid, "offer: no file descriptor was sent")
	}
	m, err := s.acquire(ctx, c, r.Volume)
	if err == nil {
		if err = m.acceptOffer(fd, r); err != nil {
			s.disown(c) // let the rightful sidecar acquire the volume
		}
	}
	if err != nil {
		unix.Close(fd)
		return err
	}
	if r.Requests {
		if err := m.keepRequests(c.rights.take()); err != nil {
			s.cfg.Log.Warn("cannot keep the FUSE request file; the next sidecar will not find pending requests",
				"volume", r.Volume, "pid", c.pid, "err", err)
		}
	}
	s.startWriteback(ctx, c, m)
	s.cfg.Notify(Event{Kind: Attached, Volume: r.Volume, Target: m.Target(), PID: c.pid})
	s.cfg.Notify(Event{Kind: Serving, Volume: r.Volume, PID: c.pid})
	b, _ := line(response{OK: true})
	_, err = c.Write(b)
	return err
}

// attach passes the requested mount to c once no other sidecar owns it.
func (s *Server) attach(ctx context.Context, c *conn, r request) error {
	volume := r.Volume
	m, err := s.acquire(ctx, c, volume)
	if err != nil {
		return err
	}
	remade, err := m.send(c.UnixConn, r, !m.opts.Block && !m.opts.ReadOnly && s.needsDirectWrites())
	if remade {
		s.cfg.Log.Info("remounted the volume: the previous FUSE connection was aborted, could not be taken over, "+
			"or lost its sidecar during INIT", "volume", volume, "mount", m.Target())
		s.cfg.Notify(Event{Kind: Remade, Volume: volume, PID: c.pid})
	}
	if err != nil {
		return err
	}
	s.cfg.Notify(Event{Kind: Attached, Volume: volume, Target: m.Target(), PID: c.pid})
	return nil
}

// acquire makes c the owner of volume. If the volume has an owner, acquire waits up to Config.Grace
// for it to disconnect, because it may just have been killed.
func (s *Server) acquire(ctx context.Context, c *conn, volume string) (*Mount, error) {
	grace := time.NewTimer(s.cfg.Grace)
	defer grace.Stop()
	for {
		m, owner, err := s.tryAcquire(c, volume)
		if err != nil || owner == nil {
			return m, err
		}
		select {
		case <-owner.gone:
		case <-time.After(acquirePause): // an owner whose offer is rejected gives up the mount but stays connected
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-grace.C:
			return nil, Reject(CodeBusy, "volume %q is being served by process %d; two servers on one mount would corrupt it",
				volume, owner.pid)
		}
	}
}

// acquirePause is the interval at which acquire rechecks the current owner.
const acquirePause = 20 * time.Millisecond

// disown takes the mount from a connection whose offer was rejected.
func (s *Server) disown(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c.served.owner = nil
	c.volume, c.served = "", nil
}

func (s *Server) tryAcquire(c *conn, volume string) (*Mount, *conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, ok := s.mounts[volume]
	switch {
	case c.volume != "":
		return nil, nil, Reject(CodeInvalid, "this connection is already attached to volume %q; use another one for %q",
			c.volume, volume)
	case !ok:
		return nil, nil, Reject(CodeUnknownVolume, "unknown volume %q", volume)
	case v.owner != nil:
		return nil, v.owner, nil
	}
	v.owner, c.volume, c.served = c, volume, v
	return v.mount, nil, nil
}

// release cleans up after a connection has closed.
func (s *Server) release(c *conn) {
	c.Close()
	if c.stopWriteback != nil {
		c.stopWriteback()
	}
	s.mu.Lock()
	delete(s.conns, c.UnixConn)
	s.mu.Unlock()
	if c.volume != "" {
		s.cfg.Notify(Event{Kind: Gone, Volume: c.volume, PID: c.pid}) // must precede the events of the next sidecar
		s.mu.Lock()
		c.served.owner = nil
		s.mu.Unlock()
	}
	close(c.gone)
}

func peerPID(u *net.UnixConn) int {
	raw, err := u.SyscallConn()
	if err != nil {
		return 0
	}
	pid := 0
	_ = raw.Control(func(fd uintptr) {
		if cred, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			pid = int(cred.Pid)
		}
	})
	return pid
}
