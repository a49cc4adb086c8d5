package remote

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/internal/remote/internal/grants"
)

// renewEvery is how often a client that uses its cache renews its lease. It is also the longest that a hit waits
// for a renewal.
const renewEvery = 500 * time.Millisecond

// leasedCache is the client's end of package grants: a cache and its lease. Recalls and renewals use a second
// connection, the control connection, because requests can fill the first for seconds. The cache lasts as long as
// that connection.
type leasedCache struct {
	now      Clock
	wanted   chan struct{}    // signals a new renewal
	dirs     chan meta.Ino    // recalled directories, for Client.OnRecall
	withdraw func(Withdrawal) // see Client.OnWithdrawal

	mu                sync.Mutex
	cache             *cache // nil once it was dropped
	leaseEnd, renewAt time.Duration
	renewal           *renewal // nil unless one is in progress
}

type renewal struct {
	began time.Duration
	done  chan struct{}
}

func newLeasedCache(now Clock, withdraw func(Withdrawal)) *leasedCache {
	return &leasedCache{now: now, withdraw: withdraw, cache: newCache(), wanted: make(chan struct{}, 1), dirs: make(chan meta.Ino, 256)}
}

// get returns the reply to a request from the cache. If only the lease is missing, it returns the renewal that is
// worth waiting for, if any.
func (c *leasedCache) get(r *Request) (_ Reply, hit bool, _ *renewal) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cache == nil {
		return Reply{}, false, nil
	}
	reply, cached := c.cache.get(r)
	if !cached {
		return Reply{}, false, nil
	}
	now := c.now()
	if c.renewal == nil && now >= c.renewAt {
		c.renewal = &renewal{began: now, done: make(chan struct{})}
		c.wanted <- struct{}{} // the previous signal was received before its renewal ended
	}
	if now < c.leaseEnd {
		return reply, true, nil
	}
	return Reply{}, false, c.renewal
}

// await is like get, but waits briefly for the lease.
func (c *leasedCache) await(ctx context.Context, r *Request) (_ Reply, hit bool) {
	reply, hit, pending := c.get(r)
	if pending == nil {
		return reply, hit
	}
	select {
	case <-pending.done:
		reply, hit, _ = c.get(r)
	case <-time.After(pending.began + renewEvery - c.now()):
	case <-ctx.Done():
	}
	return reply, hit
}

// leased reports whether the lease lasts, also after the cache was dropped.
func (c *leasedCache) leased() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now() < c.leaseEnd
}

// covers reports whether the cache has a grant for this version of an inode, and a lease for a further time.
func (c *leasedCache) covers(a *cachefs.Attr, further time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cache == nil || further > 0 && c.now()+further >= c.leaseEnd {
		return false
	}
	in := c.cache.inodes[a.Ino]
	return in != nil && in.attr.Inode == a.Inode
}

// begin must be called before a cacheable request is sent. Its result is for put.
func (c *leasedCache) begin() (since grants.Change) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cache == nil {
		return 0
	}
	return c.cache.recalled.Newest()
}

func (c *leasedCache) put(r *Request, reply *Reply, since grants.Change) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cache != nil && len(reply.grants) > 0 {
		c.cache.put(r, reply, since)
	}
}

func (c *leasedCache) recall(inos []meta.Ino) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cache == nil {
		return
	}
	for _, dir := range c.cache.recall(inos) {
		select {
		case c.dirs <- dir:
		default: // an acknowledgment must not wait
		}
	}
}

// drop ends all use of the cache.
func (c *leasedCache) drop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cache = nil
}

// endRenewal handles the owner's response.
func (c *leasedCache) endRenewal(renewed bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.renewal == nil || len(c.wanted) > 0 {
		return fmt.Errorf("%w: a lease that was not requested", ErrMalformed)
	}
	if c.renewAt = c.renewal.began + renewEvery; renewed {
		c.leaseEnd = c.renewal.began + grants.Lease
	}
	close(c.renewal.done)
	c.renewal = nil
	return nil
}

// receive handles the owner's frames until the control connection fails. It waits for nothing else.
func (c *leasedCache) receive(f *framer) error {
	for {
		fr, err := f.nextWhole()
		switch {
		case err != nil:
		case fr.kind == kindLease:
			err = c.endRenewal(fr.id == leaseRenewed)
		case fr.kind == kindRecall:
			d := &decoder{b: fr.head}
			inos := numbers[meta.Ino](d)
			if c.recall(inos); d.err != nil {
				return d.err
			}
			c.withdraw(Withdrawal{inos, c.leased()})
			err = f.send(kindRecalled, fr.id, nil, nil)
		default:
			err = fmt.Errorf("%w: unexpected frame of kind %d", ErrMalformed, fr.kind)
		}
		if err != nil {
			return err
		}
	}
}

// renew sends renewals until ctx ends, or the owner does not respond to one. Like link.watch, it counts checks.
func (c *leasedCache) renew(ctx context.Context, f *framer) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-c.wanted:
		}
		c.mu.Lock()
		pending := c.renewal
		c.mu.Unlock()
		if err := f.send(kindRenew, 0, nil, nil); err != nil {
			return err
		}
		for checks := 0; pending != nil; checks++ {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-pending.done:
				pending = nil
			case <-time.After(heartbeatEvery):
				if checks == int(silenceTimeout/heartbeatEvery) {
					return fmt.Errorf("the owner has not responded to a renewal for %v", silenceTimeout)
				}
			}
		}
	}
}
