package keeper

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/remora-storage/remora/sidecar/authority"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/s3"
)

// rereadAfter is how old a class and its Secret may be when they are used. They are never read otherwise.
const rereadAfter = 30 * time.Second

// buckets are those of the classes that were asked for.
type buckets struct {
	plugin  bucketSource
	dir     string        // for files, in memory
	lookups *rate.Limiter // of new names: tenants choose them, and each is a request to the API server
	byClass sync.Map      // *classBucket
}

type classBucket struct {
	mu     sync.Mutex // held while the plugin and the bucket are asked
	config authority.Bucket
	read   time.Time
	end    bucket.Endpoint // nil: not checked yet
}

// unknownBucket is a bucket.ErrNoBucket whose cause is in the cluster: the bucket itself may well be there.
type unknownBucket struct{ error }

func (unknownBucket) Unwrap() error { return bucket.ErrNoBucket }

func (b *buckets) open(ctx context.Context, class string) (bucket.Endpoint, error) {
	if _, known := b.byClass.Load(class); !known && !b.lookups.Allow() {
		return nil, fmt.Errorf("%w: the keeper was asked for too many classes", bucket.ErrSlowDown)
	}
	stored, _ := b.byClass.LoadOrStore(class, &classBucket{})
	c := stored.(*classBucket)
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.read) > rereadAfter {
		switch config, err := b.plugin.Bucket(ctx, class); {
		case errors.Is(err, authority.ErrRefused):
			b.byClass.Delete(class)
			return nil, unknownBucket{err}
		case err != nil && c.read.IsZero():
			b.byClass.Delete(class)
			return nil, fmt.Errorf("%w: class %s cannot be read: %w", bucket.ErrUnavailable, class, err)
		case err != nil: // what was said last holds while the API server is away
		case config.URL != c.config.URL || config.Secret != c.config.Secret || !maps.Equal(config.Variables, c.config.Variables):
			c.config, c.end = config, nil
		}
		c.read = time.Now()
	}
	var err error
	if c.end == nil {
		c.end, err = b.connect(ctx, class, c.config)
	}
	return c.end, err
}

// connect refuses a bucket that cannot be relied on.
func (b *buckets) connect(ctx context.Context, class string, from authority.Bucket) (bucket.Endpoint, error) {
	cfg := s3.FromEnvironment(func(name string) string { return from.Variables[name] }, from.URL)
	cfg.CredentialsFix = "correct AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the Secret " + from.Secret
	if pem := cfg.CAFile; pem != "" { // the Secret has the certificates themselves
		cfg.CAFile = filepath.Join(b.dir, "ca-"+class)
		if err := os.WriteFile(cfg.CAFile, []byte(pem), 0o600); err != nil {
			return nil, err
		}
	}
	end, err := s3.New(cfg)
	if err == nil {
		err = bucket.New(end, bucket.Config{Patience: time.Nanosecond}).Check(ctx) // the client tries again
	}
	if err != nil {
		return nil, fmt.Errorf("bucket of class %s: %w", class, err)
	}
	return end, nil
}
