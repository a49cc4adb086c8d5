package emulated

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/remora-storage/remora/tiering/bucket"
)

// The values of Endpoint.support.
const (
	unknown = iota
	native
	absent
)

var errStaleListing = inconsistent("a listing did not reflect an acknowledged write")

func inconsistent(symptom string) error {
	return fmt.Errorf("%w, and %s, so concurrent writers could destroy each other's snapshots; snapshots are "+
		"disabled until you configure the server for consistent reads and listings, or use one that supports "+
		"conditional writes", bucket.ErrConditions, symptom)
}

// CheckStore implements bucket.Checker. It accepts a store that enforces conditions, or whose reads
// and listings reflect its writes.
func (e *Endpoint) CheckStore(ctx context.Context, cfg bucket.Config) error {
	return e.conclude(ctx, cfg, bucket.New(e.store, cfg).Check(ctx))
}

// CheckProtection implements bucket.ProtectionChecker.
func (e *Endpoint) CheckProtection(ctx context.Context) (bucket.Protection, error) {
	return bucket.CheckProtection(ctx, e.store)
}

// Emulates reports whether the last check found that the store does not enforce conditions.
func (e *Endpoint) Emulates() bool { return e.support.Load() == absent }

// conclude records the result of a test of the store's conditions.
func (e *Endpoint) conclude(ctx context.Context, cfg bucket.Config, err error) error {
	support := int32(native)
	if errors.Is(err, bucket.ErrConditions) {
		support, err = absent, e.checkConsistency(ctx, cfg)
	}
	if err == nil {
		e.support.Store(support)
	}
	return err
}

// enforcesConditions checks the store unless a check has already succeeded.
func (e *Endpoint) enforcesConditions(ctx context.Context) (bool, error) {
	if e.support.Load() == unknown {
		select {
		case <-ctx.Done():
			return false, ctx.Err()
		case e.checking <- struct{}{}:
			defer func() { <-e.checking }()
		}
	}
	if e.support.Load() == unknown {
		once := bucket.Config{Patience: time.Nanosecond} // the caller retries
		err := e.conclude(ctx, once, bucket.New(e.store, once).CheckConditions(ctx))
		if errors.Is(err, bucket.ErrExists) || errors.Is(err, bucket.ErrChanged) || errors.Is(err, bucket.ErrNotFound) {
			// Do not wrap, because the caller would take the error for the state of its own object.
			return false, errors.New("bucket check failed on its test object: " + err.Error())
		} else if err != nil {
			return false, err
		}
	}
	return e.support.Load() == native, nil
}

// unconditional is a store whose Put has no condition.
type unconditional struct {
	Store
	end *Endpoint
}

// Put implements bucket.Endpoint.
func (u unconditional) Put(ctx context.Context, key string, body bucket.Body, _ bucket.Condition) (bucket.ETag, error) {
	return u.end.overwrite(ctx, key, body)
}

// checkConsistency detects a store whose reads or listings always lag. No test can prove that they
// never do.
func (e *Endpoint) checkConsistency(ctx context.Context, cfg bucket.Config) error {
	b, directory := bucket.New(unconditional{e.store, e}, cfg), "check/"+rand.Text()
	key := directory + "/listed"
	// This also fills any cache that remembers missing objects or empty directories.
	if _, _, err := observe(ctx, b, directory, key); err != nil {
		return err
	}
	if _, err := b.PutNew(ctx, key, bucket.Bytes([]byte(key))); err != nil {
		return err
	}
	listed, readable, err := observe(ctx, b, directory, key)
	switch err = cmp.Or(err, b.Delete(ctx, key)); {
	case err != nil:
		return err
	case !listed:
		return errStaleListing
	case !readable:
		return inconsistent("a read did not return an acknowledged write")
	}
	if _, readable, err = observe(ctx, b, directory, key); readable {
		return inconsistent("a read returned a deleted object")
	}
	return err
}

func observe(ctx context.Context, b *bucket.Bucket, directory, key string) (listed, readable bool, _ error) {
	err := b.List(ctx, directory, func(o bucket.Object) { listed = listed || o.Key == key })
	if errors.Is(err, bucket.ErrDenied) {
		return false, false, fmt.Errorf("%w; a server without conditional PUT also needs the permission ListBucket", err)
	} else if err != nil {
		return false, false, err
	}
	content, _, err := b.GetAll(ctx, key, len(key))
	if errors.Is(err, bucket.ErrNotFound) {
		err = nil
	}
	return listed, bytes.Equal(content, []byte(key)), err
}
