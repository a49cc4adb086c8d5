package webhook

import (
	"fmt"
	"slices"
	"strings"
)

// Mode is how a pod's volumes are mounted.
type Mode string

// The injection modes.
const (
	// Node is the mode in which the node plugin (CSI driver remora.dev) creates the mounts, holds
	// the FUSE descriptors and assigns disk directories. The sidecar is unprivileged, and the other
	// containers are unchanged.
	Node Mode = "node"
	// Privileged is the mode for clusters without the node plugin. The sidecar container is
	// privileged and does the plugin's work for its own pod.
	Privileged Mode = "privileged"
	// Dev is the mode in which `remora dev` creates the mounts. The sidecar is a local process, and
	// the manifest is never applied to a cluster.
	Dev Mode = "dev"
)

// Modes returns the names of all modes.
func Modes() []string { return []string{string(Node), string(Privileged), string(Dev)} }

// ParseMode parses the name of a mode.
func ParseMode(s string) (Mode, error) {
	switch m := Mode(s); m {
	case Node, Privileged, Dev:
		return m, nil
	}
	return "", fmt.Errorf("unknown mode %q; allowed: %s", s, strings.Join(Modes(), ", "))
}

// DefaultImage is the sidecar image if Config.Image is empty.
const DefaultImage = "remora-storage/remora:0.3.0"

// Config holds the administrator's settings for all sidecars.
type Config struct {
	// Image is the sidecar image. Empty means DefaultImage.
	Image string
	// ImagePullSecrets names the Secrets with which Image is pulled. They are added to each pod with
	// a sidecar, and must exist in the pod's namespace.
	ImagePullSecrets []string
	// OTLPEndpoint is the URL to which sidecars export traces. Empty disables the export.
	OTLPEndpoint string
	// OTLPVariables are OpenTelemetry environment variables for sidecars, as NAME=VALUE, such as
	// headers or a protocol. Anyone who can read a pod can read them.
	OTLPVariables []string
	// LogLevel is the log level of sidecars: debug, info, warn or error. Empty means info.
	LogLevel string
	// Revision names a non-default injector, such as a canary. It is recorded in the status
	// annotation.
	Revision string
	// Root is the host directory that contains the disk directories in privileged mode. Empty means
	// DefaultRoot.
	Root string
	// KubeletDir is the kubelet's root directory in privileged mode. Sidecars then mount its pods
	// directory, so that containers can restart after a volume was remounted. Empty means that they do not.
	KubeletDir string
	// PlatformUser lets the cluster choose the sidecar's user ID and seccomp profile in node mode.
	// OpenShift assigns each namespace a range of user IDs and rejects all others.
	PlatformUser bool
	// AllowedImages lists the images, besides Image, to which the sidecar of a running pod may be
	// changed. An entry that ends in * matches by prefix.
	AllowedImages []string
	// SELinuxLevel is given to each pod that uses a claim and has no level. Empty means that none is.
	SELinuxLevel string
	// Workload is the KIND/NAME of what has created the pod, for its telemetry. It is empty for a template.
	Workload string
}

// Allows reports whether a sidecar may use the image.
func (c Config) Allows(image string) bool {
	if image == c.image() {
		return true
	}
	return slices.ContainsFunc(c.AllowedImages, func(allowed string) bool {
		prefix, any := strings.CutSuffix(allowed, "*")
		return image == allowed || any && strings.HasPrefix(image, prefix)
	})
}

func (c Config) image() string {
	if c.Image == "" {
		return DefaultImage
	}
	return c.Image
}
