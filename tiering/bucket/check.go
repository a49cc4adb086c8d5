package bucket

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"
)

const conditionsAdvice = "so concurrent writers could destroy each other's snapshots; snapshots are disabled " +
	"until you upgrade the server or use one that supports conditional writes"

// Checker is implemented by endpoints whose requirements differ from those that Bucket.Check tests.
type Checker interface {
	// CheckStore takes the place of Bucket.Check. It retries its requests as cfg specifies.
	CheckStore(ctx context.Context, cfg Config) error
}

// Check verifies that the bucket is usable. It creates small objects under check/, verifies that
// conditional writes fail when they should, and deletes the objects. Its errors include the fix. A
// Temporary error says nothing about whether the bucket is suitable.
func (b *Bucket) Check(ctx context.Context) error {
	if checker, ok := b.end.(Checker); ok {
		return checker.CheckStore(ctx, b.cfg)
	}
	c := b.newCheck()
	err := c.conditions(ctx)
	if len(c.created) == 0 {
		return err
	}
	if _, missing := b.Head(ctx, c.prefix+"missing"); errors.Is(missing, ErrDenied) &&
		(err == nil || errors.Is(err, ErrConditions)) {
		err = fmt.Errorf("%w for a missing object; also allow ListBucket, which S3 requires to report that an "+
			"object does not exist", ErrDenied)
	} else if err == nil && !errors.Is(missing, ErrNotFound) {
		err = cause(missing)
	}
	return errors.Join(err, c.cleanUp(ctx))
}

// CheckConditions is the part of Check that tests conditional writes. It returns ErrConditions if
// the server ignores or rejects a condition.
func (b *Bucket) CheckConditions(ctx context.Context) error {
	c := b.newCheck()
	err := c.conditions(ctx)
	_ = c.cleanUp(ctx) // a writer does not need the permission to delete
	return err
}

// cause strips the operation and object key from an error.
func cause(err error) error {
	if inner := errors.Unwrap(err); inner != nil {
		return inner
	}
	return err
}

// check is one run of a bucket check. Some servers accept only one write per second to a key, so
// each condition is tested on an object of its own, which is rewritten only once.
type check struct {
	b       *Bucket
	prefix  string
	created []string
}

func (b *Bucket) newCheck() *check {
	return &check{b: New(&paced{Endpoint: b.end}, b.cfg), prefix: "check/" + rand.Text() + "-"}
}

func (c *check) conditions(ctx context.Context) error {
	err := c.rewrite(ctx)
	if errors.Is(err, ErrConditions) {
		return fmt.Errorf("%w, %s", cause(err), conditionsAdvice)
	}
	return cause(err)
}

// rewrite returns errors that are wrapped once, like those of a Bucket.
func (c *check) rewrite(ctx context.Context) error {
	ignored := func(header string) error {
		return fmt.Errorf("check: %w", fmt.Errorf("%w: the server ignored %s", ErrConditions, header))
	}
	// All objects are created first, so that a single pause makes all of them writable again.
	exists, current, stale := c.prefix+"exists", c.prefix+"current", c.prefix+"stale"
	tags := map[string]ETag{}
	for i, key := range []string{exists, current, stale} {
		tag, err := c.b.PutNew(ctx, key, Bytes(fmt.Append(nil, i))) // distinct ETags
		if err != nil {
			return err
		}
		tags[key], c.created = tag, append(c.created, key)
	}
	if _, err := c.b.PutNew(ctx, exists, Bytes([]byte("newer"))); err == nil {
		return ignored("If-None-Match")
	} else if !errors.Is(err, ErrExists) {
		return err
	}
	if _, err := c.b.Replace(ctx, current, tags[current], []byte("newest")); err != nil {
		return err
	}
	if _, err := c.b.Replace(ctx, stale, tags[exists], []byte("late")); err == nil {
		return ignored("If-Match")
	} else if !errors.Is(err, ErrChanged) {
		return err
	}
	return nil
}

func (c *check) cleanUp(ctx context.Context) error {
	for _, key := range c.created {
		if err := c.b.Delete(ctx, key); err != nil {
			return cause(err)
		}
	}
	return nil
}

// rewriteInterval is the time that Cloudflare R2 requires between writes to one key, plus a margin.
const rewriteInterval = 1100 * time.Millisecond

// paced repeats a throttled write once after rewriteInterval, even for a Bucket that does not
// retry. A server that does not throttle causes no delay. It is not safe for concurrent use.
type paced struct {
	Endpoint
	notBefore time.Time
}

// Put implements Endpoint.
func (p *paced) Put(ctx context.Context, key string, body Body, c Condition) (tag ETag, err error) {
	err = p.write(ctx, func() (err error) {
		tag, err = p.Endpoint.Put(ctx, key, body, c)
		return err
	})
	return tag, err
}

// Delete implements Endpoint.
func (p *paced) Delete(ctx context.Context, key string) error {
	return p.write(ctx, func() error { return p.Endpoint.Delete(ctx, key) })
}

func (p *paced) write(ctx context.Context, request func() error) (err error) {
	for range 2 {
		if wait := time.Until(p.notBefore); wait > 0 {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(wait):
			}
		}
		if err = request(); !errors.Is(err, ErrSlowDown) {
			break
		}
		p.notBefore = time.Now().Add(rewriteInterval)
	}
	return err
}
