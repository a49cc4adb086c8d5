package dev

import (
	"context"
	"fmt"
	"time"

	"github.com/remora-storage/remora/tiering/bucket"
)

// Bucket is an S3 bucket, as far as dev knows it.
type Bucket struct {
	URL string // for people
	// Check says what is wrong with it. If it only gives no answer, later is true: it may yet come.
	Check func(ctx context.Context) (later bool, err error)

	Access  BucketAccess
	Objects *bucket.Bucket // for schedules
}

// checkBucket refuses a bucket that cannot be used, before anything is started. One that does not answer at once is later's business.
func (c Config) checkBucket(ctx context.Context) (later bool, err error) {
	if c.Bucket == nil {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if later, err = c.Bucket.Check(ctx); err != nil && !later {
		return false, fmt.Errorf("--bucket %s: %w", c.Bucket.URL, err)
	}
	return later, nil
}

// awaitBucket tells when the bucket answers, and if it does not for a while. Volumes do not need it.
func (s *supervisor) awaitBucket(ctx context.Context) {
	log := s.cfg.Log.With("bucket", s.cfg.Bucket.URL)
	warnAt := time.Now().Add(10 * time.Second) // one that is just being started is no trouble
	for {
		later, err := s.cfg.Bucket.Check(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			log.Info("bucket is reachable")
			return
		case !later:
			log.Error("bucket is unusable; volumes continue without it", "err", err)
			return
		case !warnAt.IsZero() && time.Now().After(warnAt):
			log.Warn("bucket is not responding; volumes continue without it", "err", err)
			warnAt = time.Time{}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
	}
}

// bucketHint is a line of the welcome.
func (s *supervisor) bucketHint() string {
	if s.cfg.Bucket == nil {
		return ""
	}
	return "Bucket: " + s.cfg.Bucket.URL + "\n"
}
