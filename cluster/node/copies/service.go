// Package copies is the node plugin's part in volumes with copies on several nodes.
//
//  1. It watches the node's Volumes into a ledger, and the address book, where it keeps the node's own entry
//     (contacts.go).
//  2. It says who serves which disk directory: the pod that has it, else the tenant's keeper (assign.go). The
//     directory's lock proves it.
//  3. Each of these processes has a desk, which shows it its volumes, its peers and its certificate, and
//     takes its changes (desk.go, keepers.go).
//  4. What they report, the controller fetches (health.go).
//  5. It deletes a directory when the controller has condemned every replica in it, and makes an object again
//     that went without anybody wanting that (sweep.go).
//  6. For snapshots it passes on the controller's requests (requests.go), and credentials and keys (bucket.go).
//
// Nothing that runs needs the API server for any of this, but to change members.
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
	"github.com/remora-storage/remora/cluster/node/kube"
	"github.com/remora-storage/remora/cluster/node/ledger"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// API is what is read and written at the API server. Errors are those of package kube.
type API interface {
	ledger.API
	CreateVolume(ctx context.Context, v *v1alpha1.VolumeObject) (*v1alpha1.VolumeObject, error)
	WatchVolumes(ctx context.Context, label string, w kube.Watcher[v1alpha1.VolumeObject]) error
	Namespace(ctx context.Context, name string) (*corev1.Namespace, error)
	ConfigMaps(ctx context.Context, namespace, label string) ([]corev1.ConfigMap, error)
	WatchConfigMaps(ctx context.Context, namespace, label string, w kube.Watcher[corev1.ConfigMap]) error
	PutConfigMap(ctx context.Context, m *corev1.ConfigMap) error
}

// Pods are those of the node.
type Pods interface {
	Admitted() []Pod
	// Fence ends a pod's mount of a volume that is another's now.
	Fence(pod string, by *v1alpha1.VolumeObject)
}

// Pod is one that was given volumes.
type Pod struct {
	Namespace, Name, UID string
	Volumes              map[string]PodVolume // by the name of the Volume
}

// Given is what a pod has of a volume.
type PodVolume struct {
	Disk string
	Size int64
}

// Dir is a disk directory of a tenant.
type Dir struct{ Namespace, Name string }

// Disks are the node's disk directories.
type Disks interface {
	// Fresh makes one that nothing names.
	Create(namespace string) (string, error)
	// Replicas lists the IDs in one; none if it is not there.
	Replicas(Dir) ([]string, error)
	// ToKeeper lets the keeper use one, for volumes of so many bytes.
	HandToKeeper(d Dir, bytes int64) error
	// Remove deletes one, unless it is locked.
	Remove(Dir) error
}

// Config of a Service. All of it is required.
type Config struct {
	Node      string
	Root      string // of the disk directories
	Namespace string // Remora's own
	Pod       string // the plugin's
	Address   string // HOST:PORT at which the controller fetches the report
	API       API
	Pods      Pods
	Disks     Disks
	// Read reads any object, by its path.
	Read func(ctx context.Context, path string, into any) (found bool, err error)
	// Key reads a volume's key. For its owner, a new volume gets one.
	Key func(ctx context.Context, v v1alpha1.Volume, owner bool) ([]byte, error)
	// EnsureKey sees that the API server has it, if need be from memory; kube.ErrNotFound.
	EnsureKey func(context.Context, v1alpha1.Volume) error
	FreeSpace func() (free, keepFree int64)
	Event     func(kube.Event)
	Logger    *slog.Logger
}

// stateDir is below the root. No namespace has such a name.
const stateDir = ".node"

// Service is safe for concurrent use.
type Service struct {
	cfg    Config
	ledger *ledger.Ledger
	ca     *identity.CA
	probe  diskProbe
	// Wake who assigns, sweeps and publishes.
	reassign, resweep, republish chan struct{}
	prepared                     map[Dir]int64 // given to the keeper, for so many bytes; by who assigns

	mu       sync.Mutex
	changed  chan struct{} // closed and replaced when any view may have
	contacts map[string]health.Contact
	keeper   keeperState
	kept     map[string][]string // names of the volumes that keepers serve, by tenant
	missing  map[string]bool     // members here whose directory is not
	reserved map[Dir]time.Time   // when a pod had or wanted it last
	reports  map[*Handler]report
	requests []request // of the controller, to sidecars
}

// Open reads what an earlier plugin left.
func Open(cfg Config) (*Service, error) {
	s := &Service{cfg: cfg, changed: make(chan struct{}), contacts: map[string]health.Contact{},
		reassign: make(chan struct{}, 1), resweep: make(chan struct{}, 1), republish: make(chan struct{}, 1),
		reserved: map[Dir]time.Time{}, reports: map[*Handler]report{}, keeper: keeperState{handlers: map[string]*Handler{}}}
	s.probe.write = func() error { return ledger.WriteFile(s.path("disk-probe"), time.Now()) }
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

// Ledger has the node's Volumes.
func (s *Service) Ledger() *ledger.Ledger { return s.ledger }

// Reassign says that a pod has come or gone.
func (s *Service) Reassign() { wake(s.reassign) }

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Run works until ctx ends. Pods that an earlier plugin left must be known by then.
func (s *Service) Run(ctx context.Context) error {
	s.assign() // before a keeper hears that it has nothing
	all, ctx := errgroup.WithContext(ctx)
	repeat := func(what string, woken chan struct{}, every time.Duration, step func(context.Context) error) {
		all.Go(func() error {
			for lastErr := ""; ctx.Err() == nil; {
				if err := step(ctx); err == nil {
					lastErr = ""
				} else if ctx.Err() == nil && err.Error() != lastErr {
					lastErr = err.Error()
					s.cfg.Logger.Warn("background task failed, retrying; running volumes are not affected", "what", what, "err", err)
				}
				select {
				case <-ctx.Done():
				case <-woken:
				case <-time.After(every):
				}
			}
			return nil
		})
	}
	repeat("watch Volumes", nil, time.Second, s.watchVolumes)
	repeat("watch node contacts", nil, time.Second, s.watchContacts)
	repeat("publish this node's contact", s.republish, 5*time.Second, s.publish)
	repeat("assign disk directories", s.reassign, PodGrace/2, func(context.Context) error { s.assign(); return nil })
	repeat("probe the data disk", nil, probeInterval, func(context.Context) error { return s.probe.run() })
	repeat("collect garbage", s.resweep, sweepEvery, s.sweep)
	all.Go(func() error { return s.serveKeepers(ctx) })
	all.Go(func() error { return s.serveHealth(ctx) })
	return all.Wait()
}

func (s *Service) watchVolumes(ctx context.Context) error {
	skip := func(err error) error { // one object that cannot be mended must not hide the others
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
