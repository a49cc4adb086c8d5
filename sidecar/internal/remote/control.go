package remote

import (
	"context"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/backoff"
)

// control keeps a control connection until the link ends. Without one, the mount works without a cache. A failure
// does not end the link, because clients that reconnect would add to the load of an owner that is already slow.
func (c *Client) control(l *link, token uint64) {
	for retry := (backoff.Exponential{First: 10 * firstRedial, Max: 30 * lastRedial, Jitter: true}); ; {
		token++
		began := time.Now()
		err := c.cacheWith(l, token)
		if time.Since(began) > retry.Max {
			retry.Reset()
		}
		if !retry.Wait(l.ctx) {
			return
		}
		c.cfg.Logger.Info("the control connection has failed; metadata is not cached, retrying", "peer", l.address, "err", err)
	}
}

// cacheWith opens a control connection, and gives the link a cache until that fails. The cache begins after the
// welcome, so that it gets no grants that belong to an earlier one.
func (c *Client) cacheWith(l *link, token uint64) error {
	f, err := c.dialControl(l, token)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(l.ctx)
	cache := newLeasedCache(c.cfg.Clock.orBootTime(), c.withdraw)
	l.cache.Store(cache)
	var tasks sync.WaitGroup
	tasks.Go(func() { stop(cache.receive(f)) })
	tasks.Go(func() { c.reportRecalls(ctx, cache) })
	stop(cache.renew(ctx, f))
	cache.drop()
	c.withdraw(Withdrawal{Leased: cache.leased()})
	_ = f.send(kindRelease, 0, nil, nil) // otherwise the lease expires
	_ = f.conn.Close()
	tasks.Wait()
	return context.Cause(ctx)
}

func (c *Client) dialControl(l *link, token uint64) (*framer, error) {
	limited, cancel := context.WithTimeout(l.ctx, dialTimeout)
	defer cancel()
	conn, err := c.cfg.Dial(limited, l.address)
	if err != nil {
		return nil, err
	}
	return greetAs(limited, conn, kindControl, token, c.cfg.Volume, c.cfg.Pod)
}

// OnRecall sets a function that is called, on a best-effort basis, soon after a cached directory has changed.
func (c *Client) OnRecall(changed func(dir meta.Ino)) { c.recalled.Store(&changed) }

func (c *Client) reportRecalls(ctx context.Context, cache *leasedCache) {
	for {
		select {
		case <-ctx.Done():
			return
		case dir := <-cache.dirs:
			if changed := c.recalled.Load(); changed != nil {
				(*changed)(dir)
			}
		}
	}
}

// KernelCacheTime is how long a kernel may keep the attributes of an open file, if Client.Covers allows it. A new
// sidecar of a mount waits for that long before it attaches, because it does not know which files are open.
const KernelCacheTime = 100 * time.Millisecond

// kernelCacheLimit includes the rounding of the kernel's timeouts.
const kernelCacheLimit = KernelCacheTime + 20*time.Millisecond

// Covers reports whether no change of an inode can return within KernelCacheTime, unless the function of
// OnWithdrawal has first returned.
func (c *Client) Covers(a *cachefs.Attr) bool { return c.covers(a, kernelCacheLimit) }

// Granted reports whether the function of OnWithdrawal will be called soon after the next change of an inode.
func (c *Client) Granted(a *cachefs.Attr) bool { return c.covers(a, 0) }

func (c *Client) covers(a *cachefs.Attr, further time.Duration) bool {
	l := c.cachingLink(&Request{Op: OpGetAttr})
	return l != nil && l.cache.Load().covers(a, further)
}

// Withdrawal is the end of some grants.
type Withdrawal struct {
	Inos []meta.Ino // nil means all
	// Leased is false if the lease has ended, and with it all that Covers has allowed. The change may then have
	// returned already.
	Leased bool
}

// OnWithdrawal sets a function that is called when grants have ended, before the owner learns of that. It must not
// wait for the owner.
func (c *Client) OnWithdrawal(withdrawn func(Withdrawal)) { c.withdrawn.Store(&withdrawn) }

func (c *Client) withdraw(w Withdrawal) {
	if withdrawn := c.withdrawn.Load(); withdrawn != nil {
		(*withdrawn)(w)
	}
}
