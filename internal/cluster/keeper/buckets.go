package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/azure"
	"github.com/remora-storage/remora/tiering/bucket/connect"
	"github.com/remora-storage/remora/tiering/bucket/emulated"
	"github.com/remora-storage/remora/tiering/bucket/s3"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// rereadAfter is the maximum age of a cached class and its Secret. They are reread on use, never in
// the background.
const rereadAfter = 30 * time.Second

// buckets opens and caches the buckets of VolumeClasses.
type buckets struct {
	plugin bucketSource
	dir    string // in-memory directory for CA files
	// lookups limits lookups of unknown class names. Tenants choose the names, and each lookup is
	// an API server request.
	lookups *rate.Limiter
	byClass sync.Map // class name to *classBucket
}

type classBucket struct {
	writes atomic.Int64 // in progress

	mu     sync.Mutex // held during requests to the plugin and the bucket
	config podsocket.Bucket
	read   time.Time
	end    bucket.Endpoint // nil until the bucket has passed its check
	full   listingEndpoint // the last endpoint that failed its check only because the bucket is full
}

// unknownBucket is a bucket.ErrNoBucket that is caused by the cluster's configuration. The bucket
// itself may exist.
type unknownBucket struct{ error }

func (unknownBucket) Unwrap() error { return bucket.ErrNoBucket }

func (b *buckets) open(ctx context.Context, class string) (bucket.Endpoint, error) {
	if _, known := b.byClass.Load(class); !known && !b.lookups.Allow() {
		return nil, fmt.Errorf("%w: too many lookups of new VolumeClasses at the keeper", bucket.ErrSlowDown)
	}
	stored, _ := b.byClass.LoadOrStore(class, &classBucket{})
	c := stored.(*classBucket)
	c.mu.Lock()
	defer c.mu.Unlock()
	// A paused class is about to use another bucket, after which even a read of this one would be stale.
	if time.Since(c.read) > rereadAfter || c.config.Paused || c.config.Withheld {
		if err := b.reread(ctx, class, c); err != nil {
			return nil, err
		}
	}
	if c.config.Withheld {
		return nil, fmt.Errorf("%w: the controller has not given this node the credentials of class %s", bucket.ErrUnavailable, class)
	} else if c.end != nil {
		return c.end, nil
	}
	return b.check(ctx, class, c)
}

// reread updates the configuration of a bucket. c.mu must be held.
func (b *buckets) reread(ctx context.Context, class string, c *classBucket) error {
	switch config, err := b.plugin.Bucket(ctx, class); {
	case errors.Is(err, podsocket.ErrRefused):
		b.byClass.Delete(class)
		return unknownBucket{err}
	case err != nil && c.read.IsZero():
		b.byClass.Delete(class)
		return fmt.Errorf("%w: read class %s: %w", bucket.ErrUnavailable, class, err)
	case err != nil: // keep the cached configuration while the API server is unavailable
	case config.URL != c.config.URL || config.Secret != c.config.Secret || config.Identity != c.config.Identity ||
		config.Address != c.config.Address || !maps.Equal(config.Variables, c.config.Variables):
		c.config, c.end, c.full = config, nil, nil
	default:
		c.config = config
	}
	c.read = time.Now()
	return nil
}

// authorize refuses writes to the bucket of a class that is reserved for other namespaces. A namespace
// keeps the volumes that it already has, and the controller must be able to delete their snapshots.
func (b *buckets) authorize(ctx context.Context, caller identity.Identity, ref string) error {
	stored, opened := b.byClass.Load(ref)
	if !opened {
		return fmt.Errorf("%w: class %s changed during the request", bucket.ErrUnavailable, ref)
	}
	c := stored.(*classBucket)
	c.mu.Lock()
	class, known := spec.Class{Name: volume.BucketRef(ref).Class(), Namespaces: c.config.Namespaces}, !c.read.IsZero()
	c.mu.Unlock()
	if caller.Controller || known && class.CheckNamespace(caller.Tenant) == nil {
		return nil
	}
	switch uses, err := b.plugin.UsesClass(ctx, caller.Tenant, class.Name); {
	case err != nil:
		return fmt.Errorf("%w: check who may use class %s: %w", bucket.ErrUnavailable, class.Name, err)
	case !uses:
		return fmt.Errorf("%w: namespace %s may not write to the bucket of VolumeClass %s; allowed: the class's "+
			"spec.namespaces, and namespaces with a Volume of the class; fix: choose another class, or ask an "+
			"administrator to add the namespace", bucket.ErrDenied, caller.Tenant, class.Name)
	}
	return nil
}

// check refuses a bucket that cannot be relied on. A full bucket cannot be checked, because the check
// writes. It is opened for reads and deletes, which restores and freeing space depend on.
func (b *buckets) check(ctx context.Context, class string, c *classBucket) (_ bucket.Endpoint, err error) {
	end := c.full
	if end == nil {
		end, err = b.connect(class, c.config)
	}
	if err == nil {
		// Retry only throttled writes here, because the relay's client retries.
		err = bucket.New(throttleRetrier{end}, bucket.Config{Patience: time.Nanosecond}).Check(ctx)
	}
	switch {
	case errors.Is(err, bucket.ErrNoRoom):
		c.full = end
		return fullBucket{end, err}, nil
	case err != nil:
		return nil, fmt.Errorf("bucket of class %s: %w", volume.BucketRef(class).Class(), err)
	}
	c.end, c.full = end, nil
	return end, nil
}

// fullBucket refuses writes, so that none reaches a bucket whose conditional PUTs are unchecked.
type fullBucket struct {
	listingEndpoint
	err error
}

// Put implements bucket.Endpoint.
func (f fullBucket) Put(context.Context, string, bucket.Body, bucket.Condition) (bucket.ETag, error) {
	return "", f.err
}

// CheckProtection implements bucket.ProtectionChecker. That check writes, too.
func (f fullBucket) CheckProtection(context.Context) (bucket.Protection, error) {
	return bucket.Protection{}, f.err
}

func (b *buckets) connect(class string, from podsocket.Bucket) (listingEndpoint, error) {
	cfg := connect.FromEnvironment(func(name string) string {
		if from.Identity != "" && name == "AWS_REGION" && from.Variables["AWS_DEFAULT_REGION"] == "" {
			return cmp.Or(from.Variables[name], os.Getenv(name)) // EKS sets the cluster's region
		}
		return from.Variables[name]
	}, from.URL)
	cfg.Identity, cfg.Address = s3.Identity(from.Identity), from.Address
	cfg.CredentialsFix = "correct AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the Secret " + from.Secret
	if cfg.AzureKey != "" {
		cfg.CredentialsFix = "correct " + azure.KeyVariable + " in the Secret " + from.Secret
	}
	// The Secret's value holds the certificates themselves, not a path.
	if pem := cfg.CAFile; pem != "" {
		cfg.CAFile = filepath.Join(b.dir, "ca-"+class)
		if err := os.WriteFile(cfg.CAFile, []byte(pem), 0o600); err != nil {
			return nil, err
		}
	}
	end, err := connect.Open(cfg)
	if err != nil {
		return nil, err
	}
	return emulated.New(end), nil
}
