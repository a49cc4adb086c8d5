package dev

import (
	"context"
	"fmt"
	"time"

	"github.com/remora-storage/remora/tiering/bucket"
)

// Bucket is the S3 bucket that dev mode uses for snapshots.
type Bucket struct {
	URL string // for messages
	// Check returns an error if the bucket is unusable. later is true if the error is temporary,
	// such as a timeout.
	Check func(ctx context.Context) (later bool, err error)

	Access  BucketAccess
	Objects *bucket.Bucket // used by snapshot schedules
}

// checkBucket rejects an unusable bucket before any pod starts. If the bucket does not respond
// within 2 s, checkBucket returns later = true, and the caller keeps checking in the background.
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

// awaitBucket polls the bucket and logs when it becomes reachable, or when it has been unreachable
// for a while. Volumes work without the bucket.
func (s *supervisor) awaitBucket(ctx context.Context) {
	log := s.cfg.Log.With("bucket", s.cfg.Bucket.URL)
	// Delay the warning, because the S3 server may still be starting.
	warnAt := time.Now().Add(10 * time.Second)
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

// bucketHint returns the line about the bucket in the startup message.
func (s *supervisor) bucketHint() string {
	if s.cfg.Bucket == nil {
		return ""
	}
	return "Bucket: " + s.cfg.Bucket.URL + "\n"
}
