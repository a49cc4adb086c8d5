package webhook

import (
	"fmt"
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/webhook/spec"
)

// Privileged mode is for clusters in which the node plugin cannot be installed. The sidecar
// container does the plugin's work for its own pod (`remora hold`, docs/operate/privileged.md). It
// mounts volumes under the hostPath <root>/.mounts/pods/<pod UID>/, which the kubelet never
// inspects or cleans up. From there, the mounts are bound into the pod's other containers
// (docs/decisions/0022).

// DefaultRoot is the host directory that contains the disk directories if Config.Root is empty.
const DefaultRoot = "/var/lib/remora"

// RootPath is where Config.Root is mounted in a privileged sidecar.
const RootPath = "/remora/root"

// PrivilegedSocket is the socket through which a privileged sidecar reaches the holder of its
// mounts.
const PrivilegedSocket = NodeSocket

// MountsFolder is the directory under Config.Root that contains the pods' mounts in privileged
// mode. Its name cannot collide with a namespace name.
const MountsFolder = ".mounts/pods"

// An administrator allows privileged sidecars in a namespace by setting the label LabelPrivileged
// to PrivilegedAllowed.
const (
	LabelPrivileged   = spec.Domain + "/privileged"
	PrivilegedAllowed = "allowed"
)

// uidVariable is the environment variable with the pod's UID, which is part of the subPathExpr of
// the container's mounts.
const uidVariable = "REMORA_POD_UID"

const (
	tokenVolume = "remora-token"
	tokenPath   = "/var/run/secrets/kubernetes.io/serviceaccount"
	tokenTime   = 3607 // token lifetime in seconds; the kubelet renews it earlier
)

// privileged configures the sidecar for privileged mode. The container must run as root to mount,
// regardless of the pod's security context. The process that serves the volumes drops those
// privileges.
func privileged(c *corev1.Container, pod *corev1.PodSpec, at statusAddress) {
	yes, no, root := true, false, int64(0)
	bidirectional := corev1.MountPropagationBidirectional
	socket := "unix:" + PrivilegedSocket
	c.Args = append(c.Args, "--root="+RootPath, "--holder="+socket, "--authority="+socket, "--keys="+socket, "--listen="+at.listen)
	c.SecurityContext = &corev1.SecurityContext{Privileged: &yes, RunAsUser: &root, RunAsGroup: &root, RunAsNonRoot: &no}
	c.VolumeMounts = append([]corev1.VolumeMount{
		{Name: disksVolume, MountPath: RootPath, MountPropagation: &bidirectional},
		{Name: tokenVolume, MountPath: tokenPath, ReadOnly: true},
	}, statusMounts(pod)...)
	c.StartupProbe, c.ReadinessProbe = startupProbe(at.probe), readinessProbe(at.probe)
}

// CheckRoot rejects an invalid Config.Root.
func CheckRoot(root string) error {
	if root != "" && (!path.IsAbs(root) || path.Clean(root) != root || root == "/") {
		return fmt.Errorf("invalid --root %q; allowed: an absolute path without . or .. or a trailing /, such as %s",
			root, DefaultRoot)
	}
	return nil
}

func (c Config) root() string {
	if c.Root == "" {
		return DefaultRoot
	}
	return c.Root
}

func hostPath(name, dir string) corev1.Volume {
	create := corev1.HostPathDirectoryOrCreate
	return corev1.Volume{Name: name, HostPath: &corev1.HostPathVolumeSource{Path: dir, Type: &create}}
}

// isMountsHostPath reports whether v is the hostPath that represents a Remora volume in privileged
// mode.
func isMountsHostPath(v corev1.Volume) bool {
	return v.HostPath != nil && strings.HasSuffix(v.HostPath.Path, "/"+MountsFolder)
}

// token returns the service account token volume with which the sidecar reaches the API server. It
// matches the default token volume, and is added even if the pod disables automounting.
func token() corev1.Volume {
	seconds, mode := int64(tokenTime), int32(0o644)
	return corev1.Volume{Name: tokenVolume, Projected: &corev1.ProjectedVolumeSource{DefaultMode: &mode, Sources: []corev1.VolumeProjection{
		{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{ExpirationSeconds: &seconds, Path: "token"}},
		{ConfigMap: &corev1.ConfigMapProjection{Name: "kube-root-ca.crt", Items: []corev1.KeyToPath{{Key: "ca.crt", Path: "ca.crt"}}}},
	}}}
}

// redirectMounts points the containers' volume mounts at the sidecar's mounts in privileged mode,
// and undoes the redirection of an earlier injection.
func redirectMounts(p *corev1.PodSpec, s spec.Spec, m Mode, old status) {
	eachContainer(p, func(_ string, c *container) {
		if c.Name == ContainerName {
			return
		}
		ours := false
		for i := range c.VolumeMounts {
			mount := &c.VolumeMounts[i]
			if old.Mode == Privileged && slices.Contains(old.Volumes, mount.Name) {
				restoreMount(mount)
			}
			if _, ok := s.Find(mount.Name); ok && m == Privileged {
				redirectMount(mount)
				ours = true
			}
		}
		at := slices.IndexFunc(c.Env, func(e corev1.EnvVar) bool { return e.Name == uidVariable })
		switch {
		case ours && at < 0:
			c.Env = append(c.Env, uidOf())
		case !ours && at >= 0 && old.Mode == Privileged:
			if c.Env = slices.Delete(c.Env, at, at+1); len(c.Env) == 0 {
				c.Env = nil
			}
		}
	})
}

func uidOf() corev1.EnvVar {
	return corev1.EnvVar{Name: uidVariable, ValueFrom: &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{FieldPath: "metadata.uid"}}}
}

// mountSubPath returns the subPathExpr of a volume's mount, relative to MountsFolder.
func mountSubPath(volume string) string { return "$(" + uidVariable + ")/" + volume }

// redirectMount points a volume mount at the sidecar's mount of that volume, preserving any
// subPath.
func redirectMount(m *corev1.VolumeMount) {
	below := m.SubPathExpr
	if m.SubPath != "" {
		// Escape $, because a subPath is literal but a subPathExpr expands variables.
		below = strings.ReplaceAll(m.SubPath, "$", "$$")
	}
	m.SubPath, m.SubPathExpr = "", mountSubPath(m.Name)
	if below != "" {
		m.SubPathExpr += "/" + below
	}
}

// restoreMount undoes redirectMount.
func restoreMount(m *corev1.VolumeMount) {
	below, ok := strings.CutPrefix(m.SubPathExpr, mountSubPath(m.Name))
	if !ok || below != "" && below[0] != '/' {
		return
	}
	below = strings.TrimPrefix(below, "/")
	if m.SubPathExpr = below; !strings.Contains(strings.ReplaceAll(below, "$$", ""), "$") {
		m.SubPath, m.SubPathExpr = strings.ReplaceAll(below, "$$", "$"), ""
	}
}

// uid rejects a user-defined environment variable that has the name uidVariable but a different
// source.
func (c *checker) uid(list string, k *container) {
	if c.mode != Privileged {
		return
	}
	for _, e := range k.Env {
		if e.Name == uidVariable && !sameSource(e, uidOf()) {
			c.bad("spec."+list+"["+k.Name+"].env", uidVariable, "is a variable reserved for the injector", "other names", "rename the variable")
		}
	}
}

// redirectedMounts rejects mounts whose subPathExpr another webhook has changed. The container
// would see other pods' mounts or an empty host directory.
func (v *verifier) redirectedMounts() {
	if v.mode != Privileged {
		return
	}
	eachContainer(v.pod, func(list string, k *container) {
		for _, m := range k.VolumeMounts {
			way := mountSubPath(m.Name)
			if _, ours := v.spec.Find(m.Name); ours && k.Name != ContainerName && m.SubPathExpr != way && !strings.HasPrefix(m.SubPathExpr, way+"/") {
				v.changed("spec."+list+"["+k.Name+"].volumeMounts["+m.Name+"].subPathExpr", m.SubPathExpr, "was changed", way)
			}
		}
		v.uid(list, k)
	})
}

// podSecurity is the label by which a namespace enforces a Pod Security level.
const podSecurity = "pod-security.kubernetes.io/enforce"

// Permit returns the reasons why pods in a namespace with these labels may not have a sidecar of
// mode m. Only an administrator can allow privileged sidecars, and only for a whole namespace. No
// pod annotation can.
func Permit(m Mode, namespace string, labels map[string]string) []spec.Problem {
	if m != Privileged {
		return nil
	}
	var problems []spec.Problem
	if value := labels[LabelPrivileged]; value != PrivilegedAllowed {
		problems = append(problems, spec.Problem{Key: "namespace " + namespace + ": label " + LabelPrivileged, Value: value, HasValue: true,
			What:    "does not allow the privileged sidecar that this cluster's injector adds (--mode=privileged)",
			Allowed: PrivilegedAllowed,
			Fix:     "ask the administrator to run: kubectl label namespace " + namespace + " " + LabelPrivileged + "=" + PrivilegedAllowed})
	}
	if level := labels[podSecurity]; level != "" && level != "privileged" {
		problems = append(problems, spec.Problem{Key: "namespace " + namespace + ": label " + podSecurity, Value: level, HasValue: true,
			What: "is a Pod Security level that refuses privileged containers and hostPath volumes, " +
				"but this cluster's sidecar needs both",
			Allowed: "privileged, or no level",
			Fix: "use another namespace for pods with Remora volumes, or install the node plugin (--mode=node), " +
				"whose sidecars meet the restricted level"})
	}
	return problems
}
