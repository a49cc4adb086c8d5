package remote

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/fsgroup"
)

var (
	// ErrClosed is returned for the requests that were pending at Client.Close. They may have taken
	// effect, and the next Client of the mount can repeat them.
	ErrClosed = errors.New("the remote mount's client is closed")
	// ErrFenced means that the owner has ended the client. The mount has lost its locks and cannot continue.
	ErrFenced = errors.New("the owner of the volume has disconnected this mount, and released its locks")
)

// ClientConfig configures a Client.
type ClientConfig struct {
	Volume  string // name of the Volume object
	Pod     string // UID of the pod
	Session uint64 // ID of the FUSE connection
	// New means that the mount has never been served. Otherwise the owner must know the session.
	New bool
	// Sole means that the volume has no other mount. The Volume object may then list the pod only after its
	// sidecar has taken the mount over.
	Sole    bool
	FSGroup fsgroup.Rule // applied if the mount is new, and the volume has no other client
	// Addresses returns where the volume's replicas are served. It is called before each attempt to connect.
	Addresses func() []string
	Dial      func(ctx context.Context, address string) (Conn, error)
	Clock     Clock // nil means the time since boot
	Metrics   *Metrics
	Logger    *slog.Logger

	uncached bool // makes a test's client behave like that of an earlier release
}

const (
	// dialTimeout limits one attempt to reach a replica and be welcomed.
	dialTimeout = 3 * time.Second
	// maxDelivered limits the request IDs that one request reports.
	maxDelivered = 256
)

// Client is the sidecar's end of a remote mount. It is safe for concurrent use.
type Client struct {
	cfg      ClientConfig
	ctx      context.Context // its cause is ErrClosed or ErrFenced
	end      context.CancelCauseFunc
	running  sync.WaitGroup
	window   clientWindow
	locked   lockedFiles
	pipeline pipeline
	silence  silences // used only by run

	hits, requests prometheus.Counter
	recalled       atomic.Pointer[func(meta.Ino)]   // see OnRecall
	withdrawn      atomic.Pointer[func(Withdrawal)] // see OnWithdrawal
	suspensions    atomic.Int32                     // see SuspendLimits

	mu        sync.Mutex
	link      *link         // nil while there is no attached connection
	linked    chan struct{} // closed when link is next set
	why       error         // why the latest attempt to connect has failed
	delivered []uint64
	unused    func([]meta.Ino) []meta.Ino

	lostAt      time.Time // see Disconnected; zero while there is a link
	unreachable []string  // replaced, never modified
}

// NewClient starts to connect to the volume's owner. The caller must call Close.
func NewClient(cfg ClientConfig) *Client {
	c := &Client{cfg: cfg, window: newClientWindow(), linked: make(chan struct{})}
	c.hits, c.requests = cfg.Metrics.hits.WithLabelValues(cfg.Volume), cfg.Metrics.requests.WithLabelValues(cfg.Volume)
	c.ctx, c.end = context.WithCancelCause(context.Background())
	c.running.Go(c.run)
	return c
}

// Close makes all pending and later requests fail with ErrClosed.
func (c *Client) Close() {
	c.end(ErrClosed)
	c.running.Wait()
}

// Context ends when the Client has been closed or fenced.
func (c *Client) Context() context.Context { return c.ctx }

// Done is closed when the Client has been closed or fenced.
func (c *Client) Done() <-chan struct{} { return c.ctx.Done() }

// Err returns nil while the Client is connected, and otherwise the reason why it is not.
func (c *Client) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.ctx.Err() != nil:
		return context.Cause(c.ctx)
	case c.link != nil:
		return nil
	case c.why == nil:
		return errors.New("connecting to the owner of the volume")
	}
	return c.why
}

// AwaitOwner returns once the Client is attached.
func (c *Client) AwaitOwner(ctx context.Context) error {
	_, err := c.await(ctx)
	return err
}

// OnOrphans sets the function that returns those of some unlinked inodes that the mount does not use
// and never will. It may block. Until it is set, all inodes count as used.
func (c *Client) OnOrphans(unused func([]meta.Ino) []meta.Ino) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unused = unused
}

// MayHoldLocks reports whether closing a file may have to release locks.
func (c *Client) MayHoldLocks(ino meta.Ino) bool { return c.locked.mayHave(ino) }

// LockedFiles returns a superset of the files on which the client has locks or uses, once it has attached.
func (c *Client) LockedFiles() []meta.Ino { return c.locked.list() }

// Delivered reports that the kernel has the reply to a request, and will not send the request again.
func (c *Client) Delivered(unique uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.delivered = append(c.delivered, unique)
}

// cachingLink returns the connection whose cache may have the reply to a request, or nil.
func (c *Client) cachingLink(r *Request) *link {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l := c.link; l != nil && l.cache.Load() != nil && r.cacheable() && !l.ended() {
		return l
	}
	return nil
}

// HasCached reports whether Cached would now return a reply without waiting.
func (c *Client) HasCached(r *Request) (hit bool) {
	if l := c.cachingLink(r); l != nil {
		_, hit, _ = l.cache.Load().get(r)
	}
	return hit
}

// Cached returns the reply that the owner would send, if the cache has it. It may wait briefly for a lease.
func (c *Client) Cached(r *Request) (reply Reply, hit bool) {
	if l := c.cachingLink(r); l != nil {
		if reply, hit = l.cache.Load().await(l.ctx, r); hit {
			c.hits.Inc()
		}
	}
	return reply, hit
}

// Do returns the reply to a request from the cache, or sends the request until an owner has replied. The request
// takes effect once. The only errors are ErrClosed and ErrFenced; that of the call is in the Reply.
func (c *Client) Do(r *Request) (reply Reply, err error) {
	if reply, hit := c.Cached(r); hit {
		return reply, nil
	}
	c.requests.Inc()
	if r.Op != OpWaitLock {
		if c.window.acquire(c.ctx, r) != nil {
			return reply, context.Cause(c.ctx)
		}
		defer c.window.release(r)
	}
	if r.Op >= OpSetLock && r.Op <= OpRelease {
		end := c.locked.begin(r.Ino)
		defer func() { end(reply.Locked || err != nil) }()
	} else if r.Op == OpWrite && r.Flags&WriteUnfinished != 0 {
		defer c.locked.begin(r.Ino)(true)
	} else if (r.Op == OpCreate || r.Op == OpTmpfile) && r.Flags&CreateMappable != 0 {
		defer func() {
			if reply.Ino != 0 {
				c.locked.begin(reply.Ino)(true)
			}
		}()
	}
	r.Flags, r.delivered = r.Flags|c.limitFlag(r.Op), c.takeDelivered()
	for {
		l, err := c.await(c.ctx)
		if err != nil {
			return reply, err
		}
		if reply, err = l.do(r); err == nil {
			return reply, nil
		}
		c.cfg.Metrics.retries.WithLabelValues(c.cfg.Volume).Inc()
	}
}

func (c *Client) takeDelivered() []uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := min(len(c.delivered), maxDelivered)
	taken := c.delivered[:n:n]
	c.delivered = c.delivered[n:]
	return taken
}

// await returns the attached connection, once there is one.
func (c *Client) await(ctx context.Context) (*link, error) {
	for c.ctx.Err() == nil {
		c.mu.Lock()
		l, linked := c.link, c.linked
		c.mu.Unlock()
		if l != nil && !l.ended() {
			return l, nil
		}
		select {
		case <-linked:
		case <-c.ctx.Done():
		case <-ctx.Done():
			if c.ctx.Err() == nil {
				return nil, errors.Join(ctx.Err(), c.Err())
			}
		}
	}
	return nil, context.Cause(c.ctx)
}

// run keeps one connection to the owner until the Client ends.
func (c *Client) run() {
	connected := c.cfg.Metrics.connected.WithLabelValues(c.cfg.Volume)
	if !c.cfg.New && !c.cfg.Sole {
		backoff.Sleep(c.ctx, kernelCacheLimit)
	}
	for isNew := c.cfg.New; c.ctx.Err() == nil; isNew = false {
		began := time.Now()
		l := c.connect(isNew)
		if l == nil {
			return
		}
		c.cfg.Logger.Info("connected to the owner of the volume", "peer", l.address, "after", time.Since(began))
		connected.Set(1)
		c.mu.Lock()
		c.link, c.why, c.lostAt = l, nil, time.Time{}
		close(c.linked)
		c.linked = make(chan struct{})
		c.mu.Unlock()
		err := l.wait()
		if cache := l.cache.Load(); cache != nil { // the next attach ends the lease
			c.withdraw(Withdrawal{Leased: cache.leased()})
		}
		c.silence.ended(l, err)
		connected.Set(0)
		c.mu.Lock()
		c.link, c.lostAt, c.unreachable = nil, time.Now(), nil
		c.mu.Unlock()
		if c.ctx.Err() == nil {
			c.cfg.Logger.Info("lost the connection to the owner of the volume", "peer", l.address, "err", err)
		}
	}
}

// connect returns an attached connection, or nil once the Client has ended.
func (c *Client) connect(isNew bool) *link {
	for retry := (backoff.Exponential{First: 20 * time.Millisecond, Max: time.Second, Jitter: true}); ; {
		l, err := c.findOwner(isNew)
		if err == nil {
			if err = c.attach(l, isNew); err == nil {
				return l
			}
			l.close(err)
			_ = l.wait() // returns err
		}
		if errors.Is(err, ErrFenced) {
			c.end(ErrFenced)
		}
		c.noteFailure(err)
		if !retry.Wait(c.ctx) {
			return nil
		}
	}
}

func (c *Client) noteFailure(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.why = err
}

// attach identifies the mount on a new connection.
func (c *Client) attach(l *link, isNew bool) error {
	r := &Request{Op: opAttach, Offset: c.cfg.Session, GID: c.cfg.FSGroup.GID, Name: string(c.cfg.FSGroup.Policy)}
	if isNew {
		r.Flags = attachNew
	}
	if c.cfg.FSGroup != (fsgroup.Rule{}) {
		r.Flags |= attachFSGroup
	}
	if !c.cfg.uncached {
		r.Flags |= attachCaching
	}
	reply, err := l.roundTrip(r)
	switch {
	case err != nil:
		return err
	case reply.Errno == uint32(errnoEnded):
		return ErrFenced
	case reply.Errno == uint32(errnoTooMany):
		return cachefs.ErrTooManyClients
	case reply.Errno != 0:
		return fmt.Errorf("attach to the volume: %w", reply.Err())
	}
	if reply.Value != 0 {
		c.running.Go(func() { c.control(l, reply.Value) })
	}
	d := &decoder{b: reply.Data}
	c.locked.load(numbers[meta.Ino](d))
	return d.err
}

// unusedOf responds to the owner's question about orphans.
func (c *Client) unusedOf(inos []meta.Ino) []meta.Ino {
	c.mu.Lock()
	unused := c.unused
	c.mu.Unlock()
	if unused == nil {
		return nil
	}
	return unused(inos)
}
