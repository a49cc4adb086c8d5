package remote

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/fsgroup"
	"github.com/remora-storage/remora/sidecar/internal/remote/internal/grants"
	"github.com/remora-storage/remora/telemetry"
)

// Standing is what the Volume object says about a pod.
type Standing int

// The standings of a pod.
const (
	Unlisted Standing = iota // the pod is not a client, or has ended
	Listed
	Lost      // the pod is a client on a node that is lost
	Continued // the pod is a sole client, and a local owner has served its mount
)

// Limiter delays the reads and changes of a volume; see session.Limiter.
type Limiter interface {
	Limited() bool
	Wait(done <-chan struct{}, io *telemetry.IO, bytes int64, changes bool)
	// Suspend lifts the limits, also for requests that are waiting, until resume is called.
	Suspend() (resume func())
}

// ServerConfig configures a Server. The functions are called concurrently.
type ServerConfig struct {
	FS *cachefs.FS // opened with cachefs.SharedSession
	// Sole must equal cachefs.Config.SoleClient; see sole.go.
	Sole bool
	// SyncWrites keeps the clients of a shared volume from writing behind, by granting them no space.
	SyncWrites bool
	// Device is set for a block volume. Formatted then records that the client has created its file system.
	Device    *cachefs.Device
	Formatted func(context.Context) error
	// Confirm returns nil once a quorum has shown that this owner was current when the call began. An
	// error other than that of ctx ends the Server.
	Confirm func(context.Context) error
	// Fence blocks while the owner must not acknowledge changes, and returns an error if it never may
	// again. Reads and locks do not pass it. It may be nil.
	Fence func(context.Context) error
	// AwaitsRepair reports whether the owner's replica is corrupt, and another can take over. A request that
	// fails with EIO then gets no reply, and the Server ends. It may be nil.
	AwaitsRepair func() bool
	// Standing looks up a pod by its UID. It must reflect at least the version of the Volume object in
	// which this owner took its epoch.
	Standing func(pod string) Standing
	// PodName returns the name of a pod for logs and traces. It may be nil.
	PodName func(uid string) string
	// Caching reports whether every replica that can become the owner waits for the leases of this one. Clients
	// otherwise cache nothing. If it is nil, they never do.
	Caching    func() bool
	GrantTotal *GrantTotal // may be nil
	Clock      Clock       // nil means the time since boot
	// ApplyFSGroup applies the fsGroup of a pod that finds no other client. It may be nil.
	ApplyFSGroup func(context.Context, fsgroup.Rule) error
	// Conflict receives some of the refusals between clients, at a low rate. It must not block, and may be nil.
	Conflict func(Conflict)
	Limiter  Limiter                   // may be nil
	Trace    *telemetry.VolumeRecorder // may be nil
	Metrics  *VolumeMetrics
	Logger   *slog.Logger

	grantLimit int // see grants.Config.Limit
}

const (
	// reviewEvery is how often the Server compares its clients with the Volume object, and looks for orphans.
	reviewEvery = 200 * time.Millisecond
	// lostGrace is how long a client without locks survives on a lost node. Until then it can resume.
	lostGrace = 5 * time.Minute
	// fullRetry is the delay between attempts to commit on a full disk.
	fullRetry = 100 * time.Millisecond
)

// Server serves the clients of one volume for one epoch.
type Server struct {
	cfg       ServerConfig
	ctx       context.Context // ends with the Server; its cause is the result of Run
	fail      context.CancelCauseFunc
	serving   sync.WaitGroup
	now       Clock
	confirmed atomic.Int64 // when the latest successful confirmation stops being recent
	grants    *grants.Table
	orphans   *orphans
	budget    *semaphore.Weighted
	uses      useTable
	closing   closingHandles
	changes   *changeList
	conflicts conflictReports

	// attaching is held while a client is added or ended. It is taken before mu.
	attaching sync.Mutex
	lostSince map[*cachefs.Client]time.Time

	mu          sync.Mutex
	connections map[string]*connection // the newest connection of each pod
}

// NewServer returns a Server that serves until ctx is canceled or it fails. A quorum must have accepted a
// record of its epoch. The caller must call Run.
func NewServer(ctx context.Context, cfg ServerConfig) *Server {
	s := &Server{cfg: cfg, connections: map[string]*connection{}, lostSince: map[*cachefs.Client]time.Time{}}
	s.ctx, s.fail = context.WithCancelCause(ctx)
	s.now = cfg.Clock.orBootTime()
	s.startGrants()
	s.changes, s.conflicts.last = newChangeList(), map[Conflict]time.Duration{}
	s.closing.started, s.closing.flushed = s.now(), map[fileHandle]time.Duration{}
	s.budget = semaphore.NewWeighted(budget)
	s.orphans = newOrphans(cfg.FS, cfg.Sole, s.connectionOf, cfg.Logger)
	return s
}

// Run ends the clients that are gone and removes unused orphans. It returns why the Server has ended,
// once no request is running. A request may be blocked until the log closes.
func (s *Server) Run() error {
	for backoff.Sleep(s.ctx, reviewEvery) {
		if err := errors.Join(s.reviewClients(), s.orphans.sweep(s.ctx)); err != nil && !errors.Is(err, syscall.ENOSPC) {
			s.fail(err)
		}
		s.closing.sweep(s.now())
		s.cfg.Metrics.observe(len(s.cfg.FS.Clients()), s.orphans.count(), s.grants.Sweep())
	}
	s.mu.Lock() // Serve adds no connection after this
	s.connections = nil
	s.mu.Unlock()
	s.serving.Wait()
	s.grants.Close()
	return context.Cause(s.ctx)
}

// Serve serves a connection until it ends. authorize verifies that the peer is the pod in the hello. It
// is called only once this owner is known to be current, because ErrUnlisted is final for a client.
func (s *Server) Serve(ctx context.Context, h *Hello, authorize func() error) {
	if h.token != 0 {
		s.serveControl(ctx, h, authorize)
		return
	}
	c := newConnection(s, h)
	defer c.close()
	defer context.AfterFunc(ctx, c.close)()
	limited, cancel := context.WithTimeout(c.ctx, dialTimeout)
	defer cancel()
	err := s.confirm(limited)
	if err == nil {
		err = authorize()
	}
	if err != nil {
		h.Refuse(err)
		return
	}
	previous, ok := s.register(c)
	if !ok {
		return
	}
	defer s.unregister(c)
	if previous != nil { // rule 3
		previous.close()
		<-previous.done
	}
	if err := c.serve(); errors.Is(err, ErrMalformed) {
		s.cfg.Logger.Warn("closing the connection of a client", "pod", h.Pod, "err", err)
	}
}

func (s *Server) register(c *connection) (previous *connection, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.connections == nil {
		return nil, false
	}
	s.serving.Add(1)
	previous, s.connections[s.keyOf(c.pod)] = s.connections[s.keyOf(c.pod)], c
	return previous, true
}

func (s *Server) unregister(c *connection) {
	defer s.serving.Done()
	c.close()
	c.requests.Wait()
	close(c.done)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.connections[s.keyOf(c.pod)] == c {
		delete(s.connections, s.keyOf(c.pod))
	}
}

// connectionOf returns the connection on which a client is attached, or nil.
func (s *Server) connectionOf(cl *cachefs.Client) *connection {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.connections[s.keyOf(cl.Pod)]; c != nil && c.client.Load() == cl {
		return c
	}
	return nil
}

// confirm implements rule 2.
func (s *Server) confirm(ctx context.Context) error {
	began := s.now()
	err := s.cfg.Confirm(ctx)
	if err == nil {
		s.confirmed.Store(int64(began + grants.ConfirmedFor))
	} else if ctx.Err() == nil && !errors.Is(err, syscall.ENOSPC) {
		s.fail(fmt.Errorf("confirm the ownership: %w", err))
	}
	return err
}

// recentlyConfirmed reports whether a read or a renewal may skip confirm.
func (s *Server) recentlyConfirmed() bool { return s.now() < time.Duration(s.confirmed.Load()) }

// awaitAccepted implements rule 1. A change that is visible cannot be undone, so ENOSPC is retried.
func (s *Server) awaitAccepted(k *call) error {
	err := k.syncObserved()
	for errors.Is(err, syscall.ENOSPC) {
		if !backoff.Sleep(k.ctx, fullRetry) {
			return k.ctx.Err()
		}
		err = k.syncObserved()
	}
	if err != nil && !errors.Is(err, k.ctx.Err()) { // the end of one connection is no failure of the log
		s.fail(fmt.Errorf("commit: %w", err))
	}
	return err
}

// attach returns the client of a pod's mount. A new mount ends the pod's previous one, and sole reports
// that it is the only client. s.attaching must be held.
func (s *Server) attach(pod string, session uint64, isNew bool) (_ *cachefs.Client, sole bool, err error) {
	if s.cfg.Sole {
		cl, err := s.attachSole(pod, session, isNew)
		return cl, isNew, err
	}
	var own *cachefs.Client
	others := 0
	for _, cl := range s.cfg.FS.Clients() {
		switch {
		case cl.Pod == pod && cl.Session == session:
			own = cl
		case cl.Pod == pod && isNew: // the pod's previous sidecar has ended, and its cache with it
			err = s.end(cl)
		case s.cfg.Standing(cl.Pod) != Unlisted:
			others++
		case s.grants.Revoke(cl): // otherwise reviewClients ends it
			err = s.end(cl)
		}
		if err != nil {
			return nil, false, err
		}
	}
	if own != nil {
		return own, isNew && others == 0, nil
	} else if !isNew {
		return nil, false, cachefs.ErrClientEnded
	}
	own, err = s.cfg.FS.AddClient(pod, session)
	return own, others == 0, err
}

// reviewClients ends the clients whose pods are gone, and those on lost nodes that could block others.
func (s *Server) reviewClients() error {
	if s.cfg.Sole {
		s.reviewSole()
		return nil
	}
	s.attaching.Lock()
	defer s.attaching.Unlock()
	for _, cl := range s.cfg.FS.Clients() {
		standing := s.cfg.Standing(cl.Pod)
		if _, noted := s.lostSince[cl]; standing != Lost {
			delete(s.lostSince, cl)
		} else if !noted {
			s.lostSince[cl] = time.Now()
		}
		if standing == Listed || standing == Lost && !s.blocksOthers(cl) && time.Since(s.lostSince[cl]) < lostGrace {
			continue
		} else if !s.grants.Revoke(cl) { // the next owner would not wait for the lease of a client that has ended
			continue
		}
		if err := s.end(cl); err != nil {
			return err
		}
		if standing == Lost {
			s.cfg.Logger.Warn("fenced a client on a lost node, and released its locks", "pod", cl.Pod)
			s.cfg.Metrics.fenced.Inc()
		}
	}
	return nil
}

// blocksOthers reports whether a client has locks, or uses that another client has met.
func (s *Server) blocksOthers(cl *cachefs.Client) bool {
	_, met := s.uses.obstacles.Load(cl)
	return s.cfg.FS.HasApplicationLocks(cl) || met && len(s.cfg.FS.LockedFiles(cl)) > 0
}

// end removes a client that no longer uses its cache. s.attaching must be held.
func (s *Server) end(cl *cachefs.Client) error {
	if err := s.cfg.FS.EndClient(cl); err != nil {
		return fmt.Errorf("end the client of pod %s: %w", cl.Pod, err)
	}
	delete(s.lostSince, cl)
	s.grants.Remove(cl)
	s.uses.obstacles.Delete(cl)
	if c := s.connectionOf(cl); c != nil {
		c.close()
	}
	return nil
}
