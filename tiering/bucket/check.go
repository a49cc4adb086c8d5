package bucket

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
)

const conditionsAdvice = "so concurrent writers could destroy each other's snapshots; snapshots are disabled " +
	"until you upgrade the server or use one that supports conditional writes"

// Check verifies that the bucket is usable. It creates a small object under check/, verifies that
// conditional writes fail when they should, and deletes the object. Its errors include the fix. A
// Temporary error says nothing about whether the bucket is suitable.
func (b *Bucket) Check(ctx context.Context) error {
	key := "check/" + rand.Text()
	tag, err := b.PutNew(ctx, key, Bytes([]byte("new")))
	if errors.Is(err, ErrConditions) {
		return fmt.Errorf("%w, %s", cause(err), conditionsAdvice)
	} else if err != nil {
		return cause(err)
	}
	err = b.checkConditions(ctx, key, tag)
	if _, missing := b.Head(ctx, key+"-missing"); err == nil && errors.Is(missing, ErrDenied) {
		err = fmt.Errorf("%w for a missing object; also allow ListBucket, which S3 requires to report that an "+
			"object does not exist", ErrDenied)
	} else if err == nil && !errors.Is(missing, ErrNotFound) {
		err = cause(missing)
	}
	return errors.Join(err, cause(b.Delete(ctx, key)))
}

// cause strips the operation and object key from an error.
func cause(err error) error {
	if inner := errors.Unwrap(err); inner != nil {
		return inner
	}
	return err
}

func (b *Bucket) checkConditions(ctx context.Context, key string, tag ETag) error {
	if _, err := b.PutNew(ctx, key, Bytes([]byte("newer"))); err == nil {
		return fmt.Errorf("%w: the server ignored If-None-Match, %s", ErrConditions, conditionsAdvice)
	} else if !errors.Is(err, ErrExists) {
		return err
	}
	if _, err := b.Replace(ctx, key, tag, []byte("newest")); err != nil {
		return err
	}
	if _, err := b.Replace(ctx, key, tag, []byte("late")); err == nil {
		return fmt.Errorf("%w: the server ignored If-Match, %s", ErrConditions, conditionsAdvice)
	} else if !errors.Is(err, ErrChanged) {
		return err
	}
	return nil
}
