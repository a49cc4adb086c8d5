// Package copies implements the node plugin's support for volumes with replicas on several nodes.
//
// A contact is a ConfigMap with one node's addresses and CA certificate. A view is what one process
// needs in order to serve its replicas: its volumes, peers and certificate. Garbage is a replica
// that has left its volume. A tombstone is the controller's record that a Volume was deleted on
// purpose.
//
//  1. The Service watches the node's Volumes and stores them in a ledger. It also watches all
//     contacts, and publishes the node's own (contacts.go).
//  2. It decides which process serves each disk directory: the pod that uses the directory, or
//     otherwise the tenant's keeper (assign.go). The directory's lock enforces the decision.
//  3. Each of these processes has a Handler, which serves its view and accepts its Volume updates
//     (handler.go, keepers.go).
//  4. The processes' health reports are collected for the controller to fetch (health.go).
//  5. A directory is deleted once the controller has approved the deletion of every replica in it.
//     A Volume object that disappeared without a tombstone is recreated (sweep.go).
//  6. For snapshots, the Service forwards the controller's requests (requests.go), and provides
//     credentials and keys (bucket.go).
//  7. The views also carry what the node's disks allow each tenant: space (disks.go), and the rates
//     of writes and of background work (shares.go).
//
// Running volumes need the API server only for membership changes.
package copies

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/internal/budget"
	"github.com/remora-storage/remora/cluster/node/internal/datadisk"
	"github.com/remora-storage/remora/cluster/node/kube"
	"github.com/remora-storage/remora/cluster/node/ledger"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// API is the Service's interface to the API server. It returns the errors of package kube.
type API interface {
	ledger.API
	CreateVolume(ctx context.Context, v *v1alpha1.VolumeObject) (*v1alpha1.VolumeObject, error)
	WatchVolumes(ctx context.Context, label string, w kube.Watcher[v1alpha1.VolumeObject]) error
	Namespace(ctx context.Context, name string) (*corev1.Namespace, error)
	ConfigMaps(ctx context.Context, namespace, label string) ([]corev1.ConfigMap, error)
	WatchConfigMaps(ctx context.Context, namespace, label string, w kube.Watcher[corev1.ConfigMap]) error
	PutConfigMap(ctx context.Context, m *corev1.ConfigMap) error
	MayScrape(ctx context.Context, token string) (bool, error)
}

// Pods gives access to the node's pods.
type Pods interface {
	Admitted() []Pod
	// Fence aborts a pod's mount of a volume that now belongs to another pod.
	Fence(pod string, by *v1alpha1.VolumeObject)
}

// Pod is a pod that has been granted volumes.
type Pod struct {
	Namespace, Name, UID string
	Volumes              map[string]PodVolume // by the name of the Volume
	// Sources holds, for each of the pod's read-only Volumes, the ID of the volume whose snapshot it
	// shows. These Volumes are not in Volumes.
	Sources map[string]string
}

// PodVolume is the disk directory and size that a pod was granted for a volume.
type PodVolume struct {
	Disk string
	Size int64
	// Guest means that another pod owns the volume, and this pod only shares its mount.
	Guest bool
	// StartsEmpty means that the pod names no snapshot to restore the volume from.
	StartsEmpty bool
}

// Dir is a disk directory of a tenant.
type Dir struct{ Namespace, Name string }

// Disks manages the node's disk directories.
type Disks interface {
	// Create returns a new directory that no volume refers to, on a suitable disk.
	Create(datadisk.Request) (string, error)
	// Replicas lists the replica IDs in a directory. A missing directory has none.
	Replicas(Dir) ([]string, error)
	// HandToKeeper gives the keeper access to a directory, with a quota for volumes of the given
	// total size.
	HandToKeeper(d Dir, bytes int64) error
	// Limit sets the quota of a directory for volumes of the given total size.
	Limit(d Dir, bytes int64) error
	// Remove deletes a directory, unless a process holds its lock.
	Remove(Dir) error
}

// Config configures a Service. All fields are required.
type Config struct {
	Node      string
	Root      string // the data directory, which holds the disk directories
	Namespace string // the namespace in which Remora is installed
	CacheDir  string // in-memory directory for the settings of buckets
	Pod       string // name of the plugin's pod
	Address   string // HOST:PORT at which the controller fetches the report
	API       API
	Pods      Pods
	Disks     Disks
	// Read reads the object at an API path.
	Read func(ctx context.Context, path string, into any) (found bool, err error)
	// Key returns a volume's key. If owner is true and the volume is new, Key generates one.
	Key func(ctx context.Context, v v1alpha1.Volume, owner bool) ([]byte, error)
	// EnsureKey makes sure that the API server has the volume's key, restoring it from the node's
	// cache if needed. It returns kube.ErrNotFound if the key is lost.
	EnsureKey func(context.Context, v1alpha1.Volume) error
	// PrefetchKey, if not nil, puts a volume's key into the node's cache.
	PrefetchKey func(context.Context, v1alpha1.Volume) error
	KeepFree    func() int64 // bytes that volumes must leave free in the data directory
	DataDisks   *datadisk.Set
	Budgets     budget.Defaults
	// BackgroundRate is the bytes per second for all rebuilds, scrubs and uploads. SyncTarget is the
	// latency above which a disk is saturated. Zero turns either off.
	BackgroundRate int64
	SyncTarget     time.Duration
	MinShare       int64 // see shares.Disk.MinLevel
	// Saturated is called for each second in which a disk is saturated.
	Saturated  func(path string)
	KeyService bool // see health.Node
	Event      func(kube.Event)
	Trace      *telemetry.Recorder // may be nil
	Logger     *slog.Logger
}

// stateDir holds the Service's files below Config.Root. It is not a valid namespace name, so it
// cannot collide with a tenant's directory.
const stateDir = ".node"

// Service manages the replicated volumes of one node. It is safe for concurrent use.
type Service struct {
	cfg    Config
	ledger *ledger.Ledger
	ca     *identity.CA
	// bucketCache guards the bucket settings in Config.CacheDir.
	bucketCache sync.Mutex
	// These channels wake the assign, sweep, publish and save loops.
	reassign, resweep, republish, resave chan struct{}
	savedPeers                           map[string]health.Contact // used only by savePeers
	// prepared holds the volume bytes for which each directory was handed to the keeper, and grown
	// those for which the quota of a pod's directory was raised. Only assign uses them.
	prepared, grown map[Dir]int64

	mu         sync.Mutex
	changed    chan struct{} // closed and replaced whenever a view may have changed
	contacts   map[string]health.Contact
	keeper     keeperState
	kept       map[string][]string // names of the volumes that keepers serve, by tenant
	missing    map[string]bool     // keys of the replicas that are missing from this node's disk
	reserved   map[Dir]time.Time   // when a pod last used or reserved the directory
	reports    map[*Handler]report
	requests   []request             // pending requests from the controller to sidecars
	shares     map[string]diskShares // by disk ID
	background map[*Handler]int64    // the rates of the processes that have background work
}

// Open creates a Service, and loads the state that a previous plugin process saved.
func Open(cfg Config) (*Service, error) {
	s := &Service{cfg: cfg, changed: make(chan struct{}), contacts: map[string]health.Contact{}, resave: make(chan struct{}, 1),
		reassign: make(chan struct{}, 1), resweep: make(chan struct{}, 1), republish: make(chan struct{}, 1),
		reserved: map[Dir]time.Time{}, reports: map[*Handler]report{}, keeper: keeperState{handlers: map[string]*Handler{}}}
	s.shares = map[string]diskShares{}
	var err error
	s.ledger, err = ledger.Open(ledger.Config{
		Node: cfg.Node, Dir: s.path("volumes"), API: cfg.API, Changed: s.Reassign, Logger: cfg.Logger})
	if err != nil {
		return nil, err
	}
	if s.ca, err = identity.OpenNodeCA(s.path("authority", cfg.Node), cfg.Node, nil); err != nil {
		return nil, err
	}
	if err := ledger.ReadFile(s.path(contactsFile), &s.contacts); err != nil && !errors.Is(err, os.ErrNotExist) {
		cfg.Logger.Warn("cannot read the saved peer addresses; waiting for the API server", "err", err)
	}
	s.keeper.address = s.contacts[cfg.Node].Keeper
	return s, nil
}

func (s *Service) path(names ...string) string {
	return filepath.Join(append([]string{s.cfg.Root, stateDir}, names...)...)
}

// Ledger returns the node's records of its Volumes.
func (s *Service) Ledger() *ledger.Ledger { return s.ledger }

// Reassign triggers a new assignment of directories, for example after a pod was added or removed.
func (s *Service) Reassign() {
	wake(s.reassign)
	wake(s.resave)
}

// notifyLocked makes every Handler.Watch call build its view again. mu must be held.
func (s *Service) notifyLocked() {
	close(s.changed)
	s.changed = make(chan struct{})
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

const longestRetry = 5 * time.Second

// Run runs the Service until ctx is canceled. The caller must first recover the pods of a previous
// plugin process.
func (s *Service) Run(ctx context.Context) error {
	// Assign before serving, so that a keeper never receives an empty view by mistake.
	s.assign()
	all, ctx := errgroup.WithContext(ctx)
	repeat := func(what string, woken chan struct{}, every time.Duration, step func(context.Context) error) {
		all.Go(func() error {
			// Jitter keeps the nodes from returning to the API server all at once.
			retry := backoff.Exponential{First: every, Max: max(every, longestRetry), Jitter: true}
			for lastErr := ""; ctx.Err() == nil; {
				if err := step(ctx); err == nil {
					lastErr = ""
					retry.Reset()
				} else if ctx.Err() == nil && err.Error() != lastErr {
					lastErr = err.Error()
					s.cfg.Logger.Warn("background task failed, retrying; running volumes are not affected", "what", what, "err", err)
				}
				select {
				case <-ctx.Done():
				case <-woken:
				case <-time.After(retry.Next()):
				}
			}
			return nil
		})
	}
	repeat("watch Volumes", nil, time.Second, s.watchVolumes)
	repeat("watch node contacts", nil, time.Second, s.watchContacts)
	repeat("publish this node's contact", s.republish, 5*time.Second, s.publish)
	repeat("assign disk directories", s.reassign, PodGrace/2, func(context.Context) error { s.assign(); return nil })
	repeat("save the addresses of peers", s.resave, sweepEvery, s.savePeers)
	repeat("cache volume keys", nil, prefetchEvery, s.prefetchKeys)
	repeat("collect garbage", s.resweep, sweepEvery, s.sweep)
	all.Go(func() error { s.cfg.DataDisks.Run(ctx); return nil })
	for _, d := range s.cfg.DataDisks.All() {
		all.Go(func() error { s.shareDisk(ctx, d); return nil })
	}
	all.Go(func() error { return s.serveKeepers(ctx) })
	all.Go(func() error { return s.serveHealth(ctx) })
	return all.Wait()
}

func (s *Service) watchVolumes(ctx context.Context) error {
	// One object that cannot be repaired must not stop the watch for the others.
	skip := func(err error) error {
		if errors.Is(err, kube.ErrRefused) {
			s.cfg.Logger.Error("the API server rejected a request to refresh a Volume; skipping it", "err", err)
			return nil
		}
		return err
	}
	return s.cfg.API.WatchVolumes(ctx, volume.NodeLabel(s.cfg.Node), kube.Watcher[v1alpha1.VolumeObject]{
		Listed: func(all []v1alpha1.VolumeObject) error {
			defer wake(s.resweep)
			return skip(s.ledger.Listed(ctx, all))
		},
		Changed: func(o *v1alpha1.VolumeObject, removed bool) error {
			if !removed {
				return skip(s.ledger.Observe(ctx, o))
			}
			defer wake(s.resweep)
			return skip(s.ledger.Refresh(ctx, o.Namespace, o.Name))
		},
	})
}

func (s *Service) volumeEvent(o *v1alpha1.VolumeObject, warning bool, reason, format string, args ...any) {
	s.cfg.Event(kube.Event{Namespace: o.Namespace, Pod: o.Name, UID: string(o.UID), Volume: true,
		Warning: warning, Reason: reason, Message: fmt.Sprintf(format, args...)})
}
