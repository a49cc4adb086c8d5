package standby_test

import (
	"context"
	"math"
	"sync/atomic"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/emulated"
)

// link is a site's connection to the bucket.
type link struct {
	*faulty.Endpoint
	c       *cluster
	mode    mode
	left    atomic.Int64 // the requests until the running process crashes
	changes atomic.Int64 // objects deleted or replaced
}

// mode says whether other sites act during a process. They do not if its requests are concurrent.
type mode bool

const (
	interleaved mode = true
	atomically  mode = false
)

// process runs work, and reports whether it has crashed.
func (c *cluster) process(name string, m mode, work func(context.Context) error) (crashed bool) {
	c.link.mode = m
	if c.link.left.Store(math.MaxInt64); !c.calm && c.oneIn(5) {
		c.link.left.Store(c.rng.Int64N(2 << c.rng.IntN(7)))
	}
	c.note(c, name, work(c.t.Context()))
	if crashed = c.link.left.Load() < 0; crashed {
		c.counts["crash in "+name]++
	}
	return crashed
}

func (l *link) dies() bool { return l.left.Add(-1) < 0 }

// send passes a request on, and lets other sites act before the response arrives.
func (l *link) send(request func() error) error {
	if l.dies() || l.c.cutOff {
		return bucket.ErrDenied
	}
	err := request()
	if l.mode == interleaved && !l.c.calm && l.c.oneIn(50) {
		for range l.c.rng.IntN(8) {
			l.c.act()
		}
	}
	return err
}

func (l *link) Put(ctx context.Context, key string, b bucket.Body, c bucket.Condition) (tag bucket.ETag, err error) {
	err = l.send(func() error { tag, err = l.Endpoint.Put(ctx, key, b, c); return err })
	return tag, err
}

func (l *link) Overwrite(ctx context.Context, key string, b bucket.Body) (tag bucket.ETag, err error) {
	err = l.send(func() error { tag, err = l.Endpoint.Overwrite(ctx, key, b); return err })
	return tag, err
}

func (l *link) Get(ctx context.Context, key string, p []byte, at int64, same bucket.ETag) (n int, info bucket.Info, err error) {
	err = l.send(func() error { n, info, err = l.Endpoint.Get(ctx, key, p, at, same); return err })
	return n, info, err
}

func (l *link) Head(ctx context.Context, key string) (info bucket.Info, err error) {
	err = l.send(func() error { info, err = l.Endpoint.Head(ctx, key); return err })
	return info, err
}

func (l *link) List(ctx context.Context, dir, token string) (all []bucket.Object, next string, err error) {
	err = l.send(func() error { all, next, err = l.Endpoint.List(ctx, dir, token); return err })
	return all, next, err
}

func (l *link) Delete(ctx context.Context, key string) error {
	return l.send(func() error { return l.Endpoint.Delete(ctx, key) })
}

// watched counts a site's changes above the emulation of conditional writes.
type watched struct {
	*emulated.Endpoint
	link *link
}

func (w watched) Put(ctx context.Context, key string, b bucket.Body, c bucket.Condition) (bucket.ETag, error) {
	if c.Same != "" {
		w.link.changes.Add(1)
	}
	return w.Endpoint.Put(ctx, key, b, c)
}

func (w watched) Delete(ctx context.Context, key string) error {
	w.link.changes.Add(1)
	return w.Endpoint.Delete(ctx, key)
}
