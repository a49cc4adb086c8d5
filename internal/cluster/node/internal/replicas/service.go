// Package replicas decides which process serves each replica on a node, and when a replica's directory
// is deleted.
//
// A view is what one process needs in order to serve its replicas: its volumes, peers and certificate.
// Garbage is a replica that has left its volume. A tombstone is the controller's record that a Volume
// was deleted on purpose.
//
//  1. The Service watches the node's Volumes and stores them in a ledger (run.go).
//  2. It assigns each disk directory to the pod that uses the directory, or otherwise to the tenant's
//     keeper (assign.go). The directory's lock enforces the decision.
//  3. Each of these processes has a Handler, which limits the process to its assignment. The Handler
//     builds the view from packages contacts, certificates, fairshare and mailbox, and passes requests on
//     to the ledger and to packages reports and classbucket.
//  4. A directory is deleted once the controller has approved the deletion of every replica in it,
//     or if no volume has ever named it and none will.
//     A Volume object that disappeared without a tombstone is recreated (sweep.go).
//
// Running volumes need the API server only for membership changes.
package replicas

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/internal/budget"
	"github.com/remora-storage/remora/internal/cluster/node/internal/classbucket"
	"github.com/remora-storage/remora/internal/cluster/node/internal/contacts"
	"github.com/remora-storage/remora/internal/cluster/node/internal/datadisk"
	"github.com/remora-storage/remora/internal/cluster/node/internal/fairshare"
	"github.com/remora-storage/remora/internal/cluster/node/internal/mailbox"
	"github.com/remora-storage/remora/internal/cluster/node/internal/reports"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/internal/cluster/node/ledger"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/volume"
)

// API is the Service's interface to the API server. It returns the errors of package kube.
type API interface {
	ledger.API
	contacts.API
	CreateVolume(ctx context.Context, v *v1alpha1.VolumeObject) (*v1alpha1.VolumeObject, error)
	WatchVolumes(ctx context.Context, label string, w kube.Watcher[v1alpha1.VolumeObject]) error
	Namespace(ctx context.Context, name string) (*corev1.Namespace, error)
	ConfigMaps(ctx context.Context, namespace, label string) ([]corev1.ConfigMap, error)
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
	// Shared lists the pod's Volumes that are shared across nodes. They are not in Volumes either.
	Shared []string
	// HasSidecar is false if all of the pod's volumes have the engine local.
	HasSidecar bool
}

// PodVolume is the disk directory and size that a pod was granted for a volume.
type PodVolume struct {
	// Remote means that the pod was admitted with a remote mount, and has no Disk. See Service.isRemote.
	Remote bool

	Disk string
	Size int64
	// DeclinedSize is the larger size that the pod has requested without getting it, or 0.
	DeclinedSize int64
	// Files is that of volume.Server.
	Files bool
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
	// Files lists the names in the directory of one replica.
	Files(d Dir, replica string) ([]string, error)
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
	// LostDevices returns health.Node.LostDevices. It may be nil.
	LostDevices func() []string
	// Readmit adds a running pod, given by its UID, to the clients of a volume again. It must not
	// block. If Readmit is nil, a pod that a Volume has lost stays without access.
	Readmit func(pod, volume string)
	// Continue implements podsocket.ContinueHandler for a pod, given by its UID.
	Continue func(ctx context.Context, pod, volume string) error

	Node      string
	Root      string // the data directory, which holds the disk directories
	Namespace string // the namespace in which Remora is installed
	CacheDir  string // in-memory directory for the settings of buckets
	Pod       string // name of the plugin's pod
	Address   string // HOST:PORT at which the controller fetches the report
	API       API
	Pods      Pods
	Disks     Disks
	Read      kube.ReadFunc
	// Key returns a volume's key. If owner is true and the volume is new, Key generates one.
	Key func(ctx context.Context, v v1alpha1.Volume, owner bool) ([]byte, error)
	// CachedKey returns a volume's key if the node has it in memory, and otherwise nil.
	CachedKey func(v1alpha1.Volume) []byte
	Secrets   Secrets
	KeepFree  func() int64 // bytes that volumes must leave free in the data directory
	DataDisks *datadisk.Set
	Budgets   budget.Defaults
	// BackgroundRate, SyncTarget, MinShare and Saturated are those of fairshare.Config.
	BackgroundRate int64
	SyncTarget     time.Duration
	MinShare       int64
	Saturated      func(path string)
	KeyService     bool // see health.Node
	Event          func(kube.Event)
	Trace          *telemetry.Recorder // may be nil
	Logger         *slog.Logger
}

// StateDir holds the node's own files below Config.Root. It is not a valid namespace name, so it
// cannot collide with a tenant's directory.
const StateDir = ".node"

// Service manages the replicated volumes of one node. It is safe for concurrent use.
type Service struct {
	cfg      Config
	ledger   *ledger.Ledger
	ca       *identity.CA
	contacts *contacts.Book
	reports  *reports.Store
	shares   *fairshare.Governor
	mailbox  *mailbox.Mailbox
	buckets  *classbucket.Source
	// These channels wake the assign, sweep, publish and save loops.
	reassign, resweep, republish, resave chan struct{}
	// grown holds the volume bytes for which the quota of a pod's directory was raised. Only assign
	// uses it.
	grown map[Dir]int64
	// apiServersRead is used only by readAPIServers.
	apiServersRead time.Time

	mu       sync.Mutex
	changed  chan struct{}        // closed and replaced whenever a view may have changed
	keepers  map[string]*Handler  // by tenant; "" is the keeper's parent process
	kept     map[string][]string  // names of the volumes that keepers serve, by tenant
	missing  map[string]bool      // keys of the replicas that are missing from this node's disk
	cutOff   map[string]time.Time // when each node has last failed testLinks
	reserved map[Dir]time.Time    // when a pod last used or reserved the directory
	// prepared holds the volume bytes for which each directory was handed to the keeper. Only assign
	// replaces it.
	prepared   map[Dir]int64
	apiServers []string // replaced, never modified
}

// Open creates a Service, and loads the state that a previous plugin process saved.
func Open(cfg Config) (*Service, error) {
	s := &Service{cfg: cfg, changed: make(chan struct{}), resave: make(chan struct{}, 1),
		reassign: make(chan struct{}, 1), resweep: make(chan struct{}, 1), republish: make(chan struct{}, 1),
		cutOff:   map[string]time.Time{},
		reserved: map[Dir]time.Time{}, keepers: map[string]*Handler{}, reports: &reports.Store{}}
	var err error
	s.ledger, err = ledger.Open(ledger.Config{
		Node: cfg.Node, Dir: s.path("volumes"), API: cfg.API, Changed: s.Reassign, Logger: cfg.Logger})
	if err != nil {
		return nil, err
	}
	s.ca, err = identity.OpenNodeCA(s.path("authority", cfg.Node), cfg.Node, nil)
	if err != nil {
		return nil, err
	}
	s.contacts = contacts.Open(contacts.Config{Node: cfg.Node, Namespace: cfg.Namespace, Pod: cfg.Pod, Address: cfg.Address,
		File: s.path("contacts.json"), CA: s.ca, API: cfg.API, Peers: s.peers, Changed: s.contactsChanged, Logger: cfg.Logger})
	s.shares = fairshare.New(fairshare.Config{BackgroundRate: cfg.BackgroundRate, SyncTarget: cfg.SyncTarget,
		MinShare: cfg.MinShare, Reports: s.reports, Saturated: cfg.Saturated, Changed: s.notify})
	s.mailbox = mailbox.New(s.notify)
	s.buckets = classbucket.New(classbucket.Config{Namespace: cfg.Namespace, CacheDir: cfg.CacheDir, Read: cfg.Read,
		Credentials: cfg.Secrets.Credentials, Logger: cfg.Logger})
	return s, nil
}

// peers returns the nodes that share a volume with this node.
func (s *Service) peers() (nodes []string) {
	for _, r := range s.ledger.All() {
		nodes = append(nodes, volume.Watchers(r.Object)...)
	}
	return nodes
}

func (s *Service) contactsChanged() {
	s.Reassign()
	wake(s.republish)
}

func (s *Service) path(names ...string) string {
	return filepath.Join(append([]string{s.cfg.Root, StateDir}, names...)...)
}

// Ledger returns the node's records of its Volumes.
func (s *Service) Ledger() *ledger.Ledger { return s.ledger }

// Reassign triggers a new assignment of directories, for example after a pod was added or removed.
func (s *Service) Reassign() {
	wake(s.reassign)
	wake(s.resave)
}

// notify makes every Handler.Watch call build its view again.
func (s *Service) notify() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notifyLocked()
}

// notifyLocked is notify for a caller that holds mu.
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

func (s *Service) volumeEvent(o *v1alpha1.VolumeObject, warning bool, reason, format string, args ...any) {
	s.cfg.Event(kube.Event{Namespace: o.Namespace, Pod: o.Name, UID: string(o.UID), Volume: true,
		Warning: warning, Reason: reason, Message: fmt.Sprintf(format, args...)})
}
