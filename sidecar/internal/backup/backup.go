// Package backup connects a sidecar's replicas to an S3 bucket. It wires up the packages under
// tiering/, which implement these features:
//
//   - A snapshot is a backup of a volume at one point in time. It starts as a frozen state on the
//     node's disk, and a queue uploads it.
//   - A write hold pauses writes, so that the snapshots of several volumes are consistent.
//   - Log shipping uploads the volume's records continuously, for point-in-time restores.
//   - Tiering evicts cold data from the disk and reads it back from the bucket on demand.
//   - The inventory lists the tenant's volumes and their wrapped keys in the bucket.
package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/sidecar/internal/binding"
	"github.com/remora-storage/remora/sidecar/internal/clusterview"
	"github.com/remora-storage/remora/sidecar/internal/disks"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/connect"
	"github.com/remora-storage/remora/tiering/bucket/emulated"
	"github.com/remora-storage/remora/tiering/bucket/observed"
	"github.com/remora-storage/remora/tiering/bucket/relay"
	"github.com/remora-storage/remora/tiering/cold"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/scrub"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// Config configures a Service.
type Config struct {
	Tenant    string // namespace of the pod
	Node      string // node that runs this process
	InCluster bool   // false in dev mode
	Disks     string // parent of the tenant's disk directories
	KeyDir    string // directory of the key files in dev mode

	// Bucket is the bucket to connect to directly. It is ignored if Relay is set.
	Bucket connect.Config
	// Relay is the node plugin, if buckets are reached through the node's keeper. Otherwise it is nil.
	Relay *podsocket.Client
	// Cluster is the node plugin's view. It is required if Relay is set.
	Cluster *clusterview.Cache

	InlineManifestBytes int64 // see upload.Config.InlineBytes

	Objects authority.GetUpdater // the Volume store
	Host    Host
	// Pace blocks until an upload may read another n bytes. It may be nil.
	Pace func(ctx context.Context, n int64)

	Trace  *telemetry.Recorder
	FS     disk.FS
	Rand   io.Reader
	Now    func() time.Time
	Logger *slog.Logger
}

// Host is the cache of Volume objects that the replicas in this process use. See package host.
type Host interface {
	// Object returns the latest known state of a Volume without doing I/O.
	Object(volume string) (v1alpha1.Volume, bool)
	// Modify changes a Volume as authority.Modify does, and updates the cache.
	Modify(ctx context.Context, volume string, change func(*v1alpha1.Volume) error) (v1alpha1.Volume, error)
	// DiskForNew opens the disk directory in which a new replica of the volume belongs.
	DiskForNew(ctx context.Context, o *v1alpha1.Volume) (*disks.Directory, error)
}

// Service connects the replicas in one process to the bucket.
type Service struct {
	cfg         Config
	bucket      *bucket.Bucket // nil if unavailable is set
	endpoint    *observed.Endpoint
	observed    *observed.Operations
	unavailable error // why there is no bucket
	tiers       cold.Tiers
	queues      snapshot.Queues
	scrubbers   scrub.Scrubbers

	mu      sync.Mutex
	volumes []*Volume // those that the process owns; never modified in place
}

// New returns a Service and registers its metrics. New does not fail if the bucket is missing or
// misconfigured, because the pod must still get its data; see Volume.Unavailable.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg}
	s.openBucket()
	return s
}

// openBucket sets up the configured bucket, or stores in s.unavailable why there is none.
func (s *Service) openBucket() {
	if s.cfg.Relay != nil {
		s.useBucket(relay.NewClient(s.cfg.Relay.RelayAccess, s.bucketOf), "keeper")
		return
	}
	if s.cfg.Bucket.URL == "" {
		s.unavailable = errors.New("no bucket is configured: start remora dev with --bucket URL, or use make dev")
		if s.cfg.InCluster {
			s.unavailable = errors.New("no bucket is configured: use node mode and a class with spec.bucket, and " +
				"recreate the pod if it is older than that setting")
		}
		return
	}
	end, err := connect.Open(s.cfg.Bucket)
	if err != nil {
		s.unavailable = fmt.Errorf("--bucket: %w", err)
		s.cfg.Logger.Error("invalid bucket configuration; serving volumes with snapshots disabled", "err", s.unavailable)
		return
	}
	s.useBucket(emulated.New(end), end.String())
}

func (s *Service) useBucket(end bucket.Endpoint, name string) {
	s.cfg.Trace.Registry().MustRegister(&s.tiers, &s.queues, &s.scrubbers)
	s.observed = observed.NewOperations(s.cfg.Trace)
	s.endpoint = observed.New(end, name, s.cfg.Trace)
	s.bucket = bucket.New(s.endpoint, bucket.Config{})
}

// bucketOf returns the volume.BucketRef of the bucket that holds the object with the given key. The
// key contains the ID of a volume or of a volume's encryption key.
func (s *Service) bucketOf(key string) string {
	id, _ := pack.VolumeOf(key)
	has := func(o v1alpha1.Volume) bool {
		return o.UID != "" && string(id) == o.UID || key == pack.PointerKeyOf(o.KeyID) || key == pack.Volume(o.UID).Marker()
	}
	for _, v := range s.owned() {
		if has(v.binding.Object()) {
			return s.refOfVolume(v.binding.Name())
		}
	}
	for _, o := range s.cfg.Cluster.View().Volumes { // a keeper uploads snapshots that a pod left behind
		if has(o.Volume) {
			return refOf(o, o.Class)
		}
	}
	return ""
}

// refOf returns the bucket that a volume is bound to, or else the current bucket of class.
func refOf(a podsocket.Assigned, class string) string {
	if a.Cold.Bound() {
		return string(volume.ColdBucket(a.Cold))
	}
	return class
}

// refOfVolume returns the bucket of a volume that this process serves.
func (s *Service) refOfVolume(name string) string {
	a := s.cfg.Cluster.Assigned(name)
	if v := s.ownVolume(name); v != nil {
		return refOf(a, v.spec.Bucket.Class)
	}
	return refOf(a, a.Class)
}

// bucketFor returns a volume's bucket for requests that also concern other volumes, such as the
// source of its restore.
func (s *Service) bucketFor(name string) *bucket.Bucket {
	if s.cfg.Relay == nil {
		return s.bucket
	}
	return s.relayedBucket(name, bucket.Config{})
}

func (s *Service) relayedBucket(name string, cfg bucket.Config) *bucket.Bucket {
	end := relay.NewClient(s.cfg.Relay.RelayAccess, func(string) string { return s.refOfVolume(name) })
	return bucket.New(s.endpoint.Also(end), cfg)
}

// ownVolume returns the pod's volume that is bound to the named Volume object, or nil.
func (s *Service) ownVolume(name string) *Volume {
	for _, v := range s.owned() {
		if v.binding.Name() == name {
			return v
		}
	}
	return nil
}

// requestedVolume is like ownVolume, but also accepts the name of a PersistentVolumeClaim.
func (s *Service) requestedVolume(name string) *Volume {
	for _, v := range s.owned() {
		if v.spec.Claim == name && name != "" {
			return cmp.Or(s.ownVolume(name), v)
		}
	}
	return s.ownVolume(name)
}

// ReleaseHolds ends all write holds. Call it before closing the volumes.
func (s *Service) ReleaseHolds() {
	for _, v := range s.owned() {
		v.ReleaseHold()
	}
}

// ReleaseHold ends the volume's write hold, if it has one.
func (v *Volume) ReleaseHold() {
	if h := v.held.Load(); h != nil {
		h.release()
	}
}

// Mount is the data path of one of the pod's volumes. Its methods must be safe for concurrent use.
type Mount interface {
	// FS returns the volume's file system, or nil until the volume is open.
	FS() *cachefs.FS
	// HasDevice reports whether the volume is a block volume whose device is open.
	HasDevice() bool
	// RunDiskOp has the holder run an operation, such as a freeze, on the device's file system.
	RunDiskOp(ctx context.Context, op block.Op) error
}

// Volume is the backup state of one of the pod's own volumes.
type Volume struct {
	s       *Service
	spec    spec.Volume
	binding *binding.Volume
	mount   Mount

	shipped atomic.Pointer[shippedLog] // nil unless the log is being shipped
	held    atomic.Pointer[writeHold]  // nil unless writes are paused for a snapshot

	registered     atomic.Bool // the inventory lists the volume and its wrapped key
	downloadPaused atomic.Bool // see PauseDownload
}

// Add registers a volume that the process owns.
func (s *Service) Add(c *binding.Volume, m Mount) *Volume {
	v := &Volume{s: s, spec: c.Spec(), binding: c, mount: m}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.volumes = append(slices.Clip(s.volumes), v)
	return v
}

// Remove undoes Add, for a shared volume that the process no longer owns.
func (v *Volume) Remove() {
	v.ReleaseHold()
	v.s.mu.Lock()
	defer v.s.mu.Unlock()
	v.s.volumes = slices.DeleteFunc(slices.Clone(v.s.volumes), func(other *Volume) bool { return other == v })
}

func (s *Service) owned() []*Volume {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.volumes
}

// Unavailable returns why no bucket is configured, or nil if there is one.
func (v *Volume) Unavailable() error { return v.s.unavailable }

// Observe runs work as a named bucket operation of the volume, with a span and metrics. It requires
// a bucket.
func (v *Volume) Observe(ctx context.Context, operation string, work func(context.Context) error) error {
	return v.s.observed.Do(ctx, v.binding.Name(), operation, work)
}
