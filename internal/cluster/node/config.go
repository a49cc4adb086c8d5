package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/internal/budget"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/cluster/node/host"
	"github.com/remora-storage/remora/internal/cluster/node/internal/datadisk"
	"github.com/remora-storage/remora/internal/cluster/node/internal/replicas"
	"github.com/remora-storage/remora/internal/cluster/node/internal/secrets"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// Driver is the name of the CSI driver for inline volumes. PersistentVolumes use pvc.Driver.
const Driver = "remora.dev"

// SidecarUID is the UID that injected sidecars run as unless their pod sets another. This user owns
// the pod sockets and disk directories.
const SidecarUID = 65534

// Config configures the node plugin.
type Config struct {
	Node       string // this node's name
	KubeletDir string // the kubelet's root directory; empty means /var/lib/kubelet
	// Root is the data directory, which has a subdirectory of disk directories for each namespace.
	// Empty means /var/lib/remora.
	Root   string
	Listen string // HOST:PORT for /healthz, /readyz and /metrics; empty disables them
	// HangBudget is how long a mount may be without a sidecar, after having had one, before the
	// mount is aborted. Zero means 10 minutes.
	HangBudget time.Duration
	// EndBudget replaces HangBudget for a pod that is being deleted. Zero means 10 seconds.
	EndBudget time.Duration
	// WriteBackWait is how long a pod waits for the disk of a pod that has ended to be written back. Zero means 5
	// minutes.
	WriteBackWait time.Duration
	// Sidecar is the path of the static binary remora, which serves the volumes of pods whose sidecars were killed.
	// Empty disables that.
	Sidecar string
	// Linger is how long a stopping plugin waits for sidecars that are restarting. Zero means 15
	// seconds.
	Linger time.Duration
	// Registration is how long the plugin retries while the kubelet rejects its registration. Zero
	// means 5 minutes.
	Registration time.Duration
	// Orders is the interval between checks for replica deletion requests. Zero means 30 seconds.
	Orders  time.Duration
	Version string // reported to the kubelet
	// Kubelet is the IP or IP:PORT of this node's kubelet, from which eviction thresholds are read.
	// If it is empty, the kubelet's default thresholds are assumed.
	Kubelet string
	// EvictionHard overrides the eviction thresholds, in the syntax of the kubelet's
	// --eviction-hard. If it is empty, the thresholds are read from the kubelet.
	EvictionHard string
	API          API              // required
	Keys         Keys             // required without Confinement
	Confinement  *Confinement     // nil in privileged mode
	Cluster      *Cluster         // nil disables replication: every volume has one replica
	Telemetry    telemetry.Config // the zero value disables spans
	Logger       *slog.Logger     // required

	// Disks lists the disks for new replicas, each as PATH or PATH:TAG,TAG. Empty means Root.
	Disks []string
	// Overcommit limits the total size of the replicas on a disk to this multiple of the space that they
	// can use. It is zero in privileged mode, where no process knows all replicas of a node.
	Overcommit float64
	// RefuseVolatile keeps new replicas out of a Root that loses its data at a restart, such as a tmpfs.
	RefuseVolatile bool
	// DiskShare is the percentage of each disk that one namespace may fill. Zero means all of it.
	DiskShare int
	// Budgets are the limits of namespaces and volumes. Reservations enforces the limits of
	// namespaces, and nil turns them off.
	Budgets      Budgets
	Reservations Reservations

	// SELinux is true if SELinux is enabled. The container runtime then relabels everything that is
	// mounted into a pod, and fails to start the container if it cannot. False means autodetect.
	SELinux bool
	// NoBlockVolumes disables block mode, in which the kernel reads a disk image that a tenant's
	// sidecar serves.
	NoBlockVolumes bool
	// Sysctls is the directory of kernel settings. Empty means /proc/sys.
	Sysctls string

	eviction   thresholds       // parsed EvictionHard; nil if EvictionHard is empty
	disks      []datadisk.Spec  // parsed Disks
	secrets    replicas.Secrets // set for a Confinement
	privileged bool             // set by Hold
}

// Confinement configures a node that gets grants and keys from the controller.
type Confinement struct {
	API        secrets.API
	Namespace  string // the namespace in which Remora is installed
	CacheDir   string // like Cluster.CacheDir
	KeyService KeyService
}

// Budgets holds the limits that the administrator sets for the whole cluster.
type Budgets = budget.Defaults

// ParseBudget parses a quantity such as 500Gi, or "none", for which it returns 0.
func ParseBudget(text string) (int64, error) { return budget.Parse(text) }

// KeyService configures the external service that wraps volume keys.
type KeyService = volumekey.Config

// API is the node plugin's interface to the API server. An error wraps kube.ErrNotFound or
// kube.ErrConflict, or means that the request failed.
type API interface {
	Objects
	Volumes
	// EvictionHard returns the hard eviction thresholds, by signal, of the kubelet at the given
	// address.
	EvictionHard(ctx context.Context, kubelet string) (map[string]string, error)
	// Record writes an event.
	Record(ctx context.Context, node string, e kube.Event) error
}

// Objects reads the Kubernetes objects that the plugin never writes.
type Objects interface {
	Pod(ctx context.Context, namespace, name string) (*corev1.Pod, error)
	Namespace(ctx context.Context, name string) (*corev1.Namespace, error)
	Class(ctx context.Context, name string) (*v1alpha1.VolumeClass, error)
	spec.Reader
}

// Volumes reads and writes Volume objects.
type Volumes interface {
	Volume(ctx context.Context, namespace, name string) (*v1alpha1.VolumeObject, error)
	// LabelledVolumes lists the Volumes in all namespaces that have the label, with any value.
	LabelledVolumes(ctx context.Context, label string) ([]v1alpha1.VolumeObject, error)
	// CreateVolume fails with kube.ErrConflict if the Volume already exists.
	CreateVolume(ctx context.Context, v *v1alpha1.VolumeObject) (*v1alpha1.VolumeObject, error)
	// UpdateVolume fails with kube.ErrConflict if the Volume has changed since it was read.
	UpdateVolume(ctx context.Context, v *v1alpha1.VolumeObject) (*v1alpha1.VolumeObject, error)
}

// Keys stores the encryption keys of volumes where tenants cannot read them.
type Keys interface {
	// Key returns the key of a volume, or kube.ErrNotFound.
	Key(ctx context.Context, v v1alpha1.Volume) ([]byte, error)
	// Make durably stores the key of a new volume and returns it. If the volume already has a key,
	// Make returns the existing key.
	Make(ctx context.Context, v v1alpha1.Volume, key []byte) ([]byte, error)
}

func (c Config) withDefaults() (Config, error) {
	var errs []error
	if c.Node == "" {
		errs = append(errs, errors.New("--node (NODE_NAME) is missing: set it to the name of this node; "+
			"the DaemonSet sets it from spec.nodeName"))
	}
	def := func(d *time.Duration, value time.Duration, flag string) {
		if *d < 0 {
			errs = append(errs, fmt.Errorf("%s %v: must not be negative", flag, *d))
		}
		if *d == 0 {
			*d = value
		}
	}
	def(&c.HangBudget, 10*time.Minute, "--hang-budget")
	def(&c.EndBudget, 10*time.Second, "--end-budget")
	c.WriteBackWait = cmp.Or(c.WriteBackWait, 5*time.Minute)
	def(&c.Linger, 15*time.Second, "--linger")
	def(&c.Orders, 30*time.Second, "--orders")
	def(&c.Registration, 5*time.Minute, "--registration")
	if c.KubeletDir == "" {
		c.KubeletDir = "/var/lib/kubelet"
	}
	if c.Root == "" {
		c.Root = "/var/lib/remora"
	}
	for flag, dir := range map[string]string{"--kubelet-dir": c.KubeletDir, "--root": c.Root} {
		if !filepath.IsAbs(dir) || filepath.Clean(dir) != dir {
			errs = append(errs, fmt.Errorf("%s %q: must be an absolute path without ., .. or a trailing slash", flag, dir))
		}
	}
	var err error
	if c.disks, err = datadisk.ParseSpecs(c.Root, c.Disks); err != nil {
		errs = append(errs, err)
	}
	if c.Overcommit != 0 && !(c.Overcommit >= 0.1) || math.IsInf(c.Overcommit, 0) {
		errs = append(errs, fmt.Errorf("--overcommit %v: allowed is a ratio of 0.1 or more, such as 2", c.Overcommit))
	}
	if c.DiskShare < 0 || c.DiskShare > 100 {
		errs = append(errs, fmt.Errorf("--disk-share %d: allowed is a percentage from 1 to 100", c.DiskShare))
	}
	if !c.SELinux {
		if c.SELinux, err = host.SELinux(); err != nil {
			errs = append(errs, err)
		}
	}
	if c.EvictionHard != "" {
		if c.eviction, err = parseEvictionHard(c.EvictionHard); err != nil {
			errs = append(errs, fmt.Errorf("--eviction-hard %q: %w", c.EvictionHard, err))
		}
	}
	return c, errors.Join(errs...)
}

// tick returns the interval at which HangBudget and EndBudget are checked.
func (c *Config) tick() time.Duration { return min(time.Second, c.HangBudget/5, c.EndBudget/5) }

// The following methods return the paths of the plugin's files below the kubelet's directory.
func (c *Config) pluginDir() string    { return filepath.Join(c.KubeletDir, "plugins", Driver) }
func (c *Config) evictionFile() string { return filepath.Join(c.pluginDir(), "eviction.json") }
func (c *Config) csiSocket(driver string) string {
	if driver == Driver {
		return filepath.Join(c.pluginDir(), "csi.sock")
	}
	return filepath.Join(c.pluginDir(), "pvc.sock")
}
func (c *Config) registrySocket(driver string) string {
	name := Driver + "-reg.sock"
	if driver != Driver {
		name = pvc.Driver + "-reg.sock"
	}
	return filepath.Join(c.KubeletDir, "plugins_registry", name)
}
func (c *Config) stateFile(uid string) string {
	return filepath.Join(c.pluginDir(), "state", uid+".json")
}
func (c *Config) podDir(uid string) string { return filepath.Join(c.pluginDir(), "pods", uid) }
