package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/node/host"
	"github.com/remora-storage/remora/cluster/node/kube"
	"github.com/remora-storage/remora/webhook/spec"
)

// Driver is the CSI driver's name.
const Driver = "remora.dev"

// SidecarUID is who injected sidecars run as, unless their pod says otherwise: the owner of sockets and disk directories.
const SidecarUID = 65534

// Config of the node plugin.
type Config struct {
	Node       string        // this node's name
	KubeletDir string        // the kubelet's root directory; empty means /var/lib/kubelet
	Root       string        // of the disk directories, one folder for each namespace; empty means /var/lib/remora
	Listen     string        // HOST:PORT of /healthz, /readyz and /metrics; empty: none
	HangBudget time.Duration // how long a mount that was served may be unserved before it is aborted; 0 means 10 minutes
	EndBudget  time.Duration // the same, of a pod that is being deleted; 0 means 10 s
	Linger     time.Duration // how long a plugin that is told to stop waits for sidecars that are just restarting; 0 means 15 s
	// Registration is for how long the plugin goes on showing itself to a kubelet that refuses it; 0 means 5 minutes.
	Registration time.Duration
	Orders       time.Duration // how often orders to delete replicas are looked for; 0 means 30 s
	Version      string        // shown to the kubelet
	// Kubelet is this node's: IP or IP:PORT. It is asked when it evicts pods. Empty: its defaults are taken.
	Kubelet string
	// EvictionHard is when the kubelet evicts pods, as its flag of that name says it; empty: it is asked.
	EvictionHard string
	API          API          // required
	Keys         Keys         // required
	Cluster      *Cluster     // nil: every volume has one copy
	Logger       *slog.Logger // required

	// SELinux is on: the container runtime writes a label on everything that a pod is shown, and starts no container where it cannot. False: it is
	// found out.
	SELinux bool
	// NoBlockVolumes refuses mode block, in which the kernel reads a disk that a tenant's sidecar serves.
	NoBlockVolumes bool
	// Sysctls is the folder of the kernel's settings; empty: /proc/sys.
	Sysctls string

	eviction   thresholds // of EvictionHard; nil: it is empty
	privileged bool       // set by Hold
}

// API is what the plugin reads and writes at the API server. Errors are kube.ErrNotFound, kube.ErrConflict, or say that it cannot be reached.
type API interface {
	Objects
	Volumes
	// EvictionHard asks the kubelet at an address when it evicts pods, by signal.
	EvictionHard(ctx context.Context, kubelet string) (map[string]string, error)
	// Record writes an event.
	Record(ctx context.Context, node string, e kube.Event) error
}

// Objects are what others make.
type Objects interface {
	Pod(ctx context.Context, namespace, name string) (*corev1.Pod, error)
	Namespace(ctx context.Context, name string) (*corev1.Namespace, error)
	Class(ctx context.Context, name string) (*v1alpha1.VolumeClass, error)
	spec.Reader
}

// Volumes are the Volume objects.
type Volumes interface {
	Volume(ctx context.Context, namespace, name string) (*v1alpha1.VolumeObject, error)
	// LabelledVolumes are those of all namespaces that have the label, whatever its value.
	LabelledVolumes(ctx context.Context, label string) ([]v1alpha1.VolumeObject, error)
	// CreateVolume fails with kube.ErrConflict if there is one of that name.
	CreateVolume(ctx context.Context, v *v1alpha1.VolumeObject) (*v1alpha1.VolumeObject, error)
	// UpdateVolume fails with kube.ErrConflict if it has changed since it was read.
	UpdateVolume(ctx context.Context, v *v1alpha1.VolumeObject) (*v1alpha1.VolumeObject, error)
}

// Keys keeps the volumes' keys, where tenants cannot read them.
type Keys interface {
	// Key reads the key of a volume; kube.ErrNotFound.
	Key(ctx context.Context, v v1alpha1.Volume) ([]byte, error)
	// Make keeps the key of a new volume, durable when it returns, and returns it or the one that was there first.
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
	if !c.SELinux {
		var err error
		if c.SELinux, err = host.SELinux(); err != nil {
			errs = append(errs, err)
		}
	}
	if c.EvictionHard != "" {
		var err error
		if c.eviction, err = parseEvictionHard(c.EvictionHard); err != nil {
			errs = append(errs, fmt.Errorf("--eviction-hard %q: %w", c.EvictionHard, err))
		}
	}
	return c, errors.Join(errs...)
}

// tick is how often the budgets are looked at.
func (c *Config) tick() time.Duration { return min(time.Second, c.HangBudget/5, c.EndBudget/5) }

// The plugin's own places.
func (c *Config) pluginDir() string    { return filepath.Join(c.KubeletDir, "plugins", Driver) }
func (c *Config) csiSocket() string    { return filepath.Join(c.pluginDir(), "csi.sock") }
func (c *Config) evictionFile() string { return filepath.Join(c.pluginDir(), "eviction.json") }
func (c *Config) registrySocket() string {
	return filepath.Join(c.KubeletDir, "plugins_registry", Driver+"-reg.sock")
}
func (c *Config) stateFile(uid string) string {
	return filepath.Join(c.pluginDir(), "state", uid+".json")
}
func (c *Config) podDir(uid string) string { return filepath.Join(c.pluginDir(), "pods", uid) }
