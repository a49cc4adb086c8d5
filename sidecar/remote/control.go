package remote

import (
	"context"
	"sync"
	"time"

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
	cache := newLeasedCache(c.cfg.Clock.orBootTime())
	l.cache.Store(cache)
	var tasks sync.WaitGroup
	tasks.Go(func() { stop(cache.receive(f)) })
	tasks.Go(func() { c.reportRecalls(ctx, cache) })
	stop(cache.renew(ctx, f))
	cache.drop()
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
