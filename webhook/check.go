package webhook

import (
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook/spec"
)

// Check validates a Spec against the pod template that requested it. claims are the names of the
// workload's volumeClaimTemplates. The keys of the problems are field paths in the pod.
func Check(t corev1.PodTemplateSpec, claims []string, s spec.Spec, m Mode) []spec.Problem {
	c := checker{pod: &t.Spec, spec: s, mode: m}
	c.status(t.Annotations)
	c.reserved()
	c.memory()
	if len(s.Volumes) > 0 {
		c.volumes(claims)
		c.engines()
		c.mounts()
		c.platform()
		c.replicas()
		c.buckets()
	} else if len(s.Provisioned) > 0 {
		c.platform()
	}
	return c.problems
}

type checker struct {
	pod      *corev1.PodSpec
	spec     spec.Spec
	mode     Mode
	old      status
	problems []spec.Problem
}

func (c *checker) bad(key, value, what, allowed, fix string) {
	c.problems = append(c.problems, spec.Problem{Key: key, Value: value, HasValue: true, What: what, Allowed: allowed, Fix: fix})
}

// replicas rejects classes with several replicas if the pod supports only one.
func (c *checker) replicas() {
	for _, v := range c.spec.Volumes {
		if v.Replicas > 1 && c.mode == Privileged {
			c.bad(v.Name+"."+spec.Domain+"/"+spec.AttrClass, v.Class,
				fmt.Sprintf("has %d replicas, but a pod with privileged mode supports only one", v.Replicas),
				"a class whose spec.replicas is 1", "use "+spec.Quote(spec.DefaultClass)+", or stop using privileged mode")
		}
	}
}

// buckets rejects classes with log shipping or eviction in privileged mode, which has no bucket.
func (c *checker) buckets() {
	for _, v := range c.spec.Volumes {
		if c.mode == Privileged && (v.Ship > 0 || v.Eviction() != spec.Eviction{}) {
			c.bad(v.Name+"."+spec.Domain+"/"+spec.AttrClass, v.Class,
				"uploads its log or cold data, but a pod with privileged mode has no bucket",
				"a class without ship, evictAbove and evictAfter", "remove these fields, or stop using privileged mode")
		}
	}
}

// status rejects a status annotation that an injection of this pod cannot have produced.
func (c *checker) status(annotations map[string]string) {
	text, ok := annotations[spec.KeyStatus]
	if !ok {
		return
	}
	refuse := func(what string) {
		c.bad(spec.KeyStatus, text, what, "the value that the injector wrote",
			"remove the annotation, the remora init container and the remora-... volumes, then inject again")
	}
	err := json.Unmarshal([]byte(text), &c.old)
	if noSidecar := len(c.old.Containers) == 0 && c.old.Mode == Node; err != nil || !noSidecar && !slices.Equal(c.old.Containers, []string{ContainerName}) {
		c.old = status{}
		refuse("was not written by the injector")
		return
	}
	if len(c.old.Containers) > 0 && !slices.ContainsFunc(c.pod.InitContainers, func(k corev1.Container) bool { return k.Name == ContainerName }) {
		refuse("lists a sidecar that the pod does not have")
	}
	for _, name := range c.old.Added {
		if i := indexVolume(c.pod.Volumes, name); i >= 0 && !spec.Reserved(name) && !isEmptyDir(c.pod.Volumes[i]) && !c.wasOurs(c.pod.Volumes[i]) {
			refuse("lists the volume " + spec.Quote(name) + ", which the injector did not add")
		}
	}
}

// reserved rejects containers and volumes that use reserved names but were not added by the
// injector.
func (c *checker) reserved() {
	const allowed = `names other than "remora" and "remora-..."`
	eachContainer(c.pod, func(list string, k *container) {
		if c.isSidecar(list, k) {
			return
		}
		if spec.Reserved(k.Name) {
			c.bad("spec."+list, k.Name, "is a container name reserved for the injector", allowed, "rename the container")
		}
		for _, m := range k.VolumeMounts {
			if spec.Reserved(m.Name) {
				c.bad(strings.TrimSuffix(mountKey(list, k, m), ".mountPath"), m.Name, "is a volume reserved for the sidecar",
					"the pod's own volumes", "remove the mount")
			}
		}
	})
	for _, v := range c.pod.Volumes {
		if spec.Reserved(v.Name) && !slices.Contains(c.old.Added, v.Name) {
			c.bad("spec.volumes", v.Name, "is a volume name reserved for the injector", allowed, "rename the volume")
		} else if isInline(v) && !spec.Reserved(v.Name) && !c.wasOurs(v) {
			c.inline(v)
		}
	}
}

func (c *checker) inline(v corev1.Volume) {
	c.bad("spec.volumes["+v.Name+"].csi.driver", Driver, "is a CSI driver reserved for injected volumes",
		"emptyDir, or no volume of that name",
		fmt.Sprintf("remove the volume, and list its name in the annotation %s", spec.KeyVolumes))
}

// wasOurs reports whether v was added to the pod by an earlier injection.
func (c *checker) wasOurs(v corev1.Volume) bool {
	return (isInline(v) || isMountsHostPath(v) && c.old.Mode == Privileged) && slices.Contains(c.old.Volumes, v.Name)
}

// isSidecar reports whether k is the sidecar from an earlier injection, which Patch replaces.
func (c *checker) isSidecar(list string, k *container) bool {
	return len(c.old.Containers) > 0 && list == "initContainers" && k.Name == ContainerName
}

// volumes rejects Remora volumes that no container mounts or whose names conflict with other
// volumes.
func (c *checker) volumes(claims []string) {
	mounted := c.mounted()
	for _, v := range c.spec.Volumes {
		// A claim template takes precedence, because the StatefulSet controller overrides any pod
		// volume with the same name.
		if i := indexVolume(c.pod.Volumes, v.Name); slices.Contains(claims, v.Name) {
			c.nameConflict("spec."+claimTemplates, v, spec.SourceClaim)
		} else if i >= 0 && nodeOnlyPath(c.pod.Volumes[i]) != "" {
			c.bad("spec.volumes", v.Name,
				"is listed as a Remora volume, but it is a hostPath for "+nodeOnlyPath(c.pod.Volumes[i])+
					", which only the node can provide",
				"directories that hold application data",
				fmt.Sprintf("remove %q from %s", v.Name, spec.KeyVolumes))
		} else if i < 0 && v.Replaces != "" {
			c.problems = append(c.problems, nothingToReplace(v.Name, v.Replaces, claims))
		} else if i >= 0 && readOnlySource(c.pod.Volumes[i]) {
			c.bad("spec.volumes", v.Name, "is readOnly, so the pod reads data written by others, but a Remora "+
				"volume would be empty", "volumes that the pod writes",
				fmt.Sprintf("remove %q from %s, or remove readOnly", v.Name, spec.KeyVolumes))
		} else if i >= 0 && !isEmptyDir(c.pod.Volumes[i]) && !isInline(c.pod.Volumes[i]) && !c.wasOurs(c.pod.Volumes[i]) {
			c.nameConflict("spec.volumes", v, sourceOf(c.pod.Volumes[i]))
		}
		if !slices.Contains(mounted, v.Name) && len(c.problems) <= spec.MaxProblems {
			fix := fmt.Sprintf("add {name: %s, mountPath: /PATH} to the volumeMounts of a container, or remove the volume from the list", v.Name)
			if near := spec.Nearest(v.Name, mounted); near != "" {
				fix = "use " + spec.Quote(near) + ", or " + fix
			}
			allowed := "volumes that a container mounts"
			if len(mounted) > 0 {
				allowed += ": " + spec.Names(mounted)
			}
			c.bad(spec.KeyVolumes, v.Name, "is not mounted by any container", allowed, fix)
		}
	}
}

// mounted returns the names of the volumes that containers other than the sidecar mount.
func (c *checker) mounted() (names []string) {
	seen := map[string]bool{}
	eachContainer(c.pod, func(list string, k *container) {
		for _, m := range k.VolumeMounts {
			if !c.isSidecar(list, k) && !seen[m.Name] {
				names, seen[m.Name] = append(names, m.Name), true
			}
		}
	})
	return names
}

// isEmptyDir reports whether v is an emptyDir. A volume without a source defaults to one.
func isEmptyDir(v corev1.Volume) bool {
	other := v.VolumeSource
	other.EmptyDir = nil
	return other == corev1.VolumeSource{}
}

// engines rejects volumes whose engine is not available in this mode.
func (c *checker) engines() {
	for _, v := range c.spec.Volumes {
		if v.Engine == v1alpha1.EngineLocal && c.mode != Node {
			c.bad(v.Name+"."+spec.Domain+"/"+spec.AttrClass, v.Class,
				"uses the local engine, which requires the node plugin", "classes with the replicated engine",
				"choose another class, or inject with --mode=node")
		}
	}
}

func (c *checker) mounts() {
	eachContainer(c.pod, func(list string, k *container) {
		if c.isSidecar(list, k) {
			return
		}
		c.uid(list, k)
		byPath := map[string]corev1.VolumeMount{}
		for _, m := range k.VolumeMounts {
			_, ours := c.spec.Find(m.Name)
			clean := path.Clean("/" + m.MountPath)
			first, twice := byPath[clean]
			_, firstOurs := c.spec.Find(first.Name)
			if twice && (ours || firstOurs) {
				c.bad(mountKey(list, k, m), m.MountPath, fmt.Sprintf("is already the mount path of volume %q", first.Name),
					"unique mount paths within a container", "change the mountPath of one of the two volumes")
			}
			if !twice {
				byPath[clean] = m
			}
			if ours {
				c.mountPath(mountKey(list, k, m), m.MountPath)
				c.propagation(mountKey(list, k, m), m)
			}
		}
		for _, d := range k.VolumeDevices {
			if _, ours := c.spec.Find(d.Name); ours {
				c.bad(fmt.Sprintf("spec.%s[%s].volumeDevices[%s]", list, k.Name, d.Name), d.DevicePath, "asks for a Remora volume as a block device",
					"volumeMounts", "mount the volume instead")
			}
		}
	})
}

func mountKey(list string, k *container, m corev1.VolumeMount) string {
	return fmt.Sprintf("spec.%s[%s].volumeMounts[%s].mountPath", list, k.Name, m.Name)
}

const pathAllowed = "a path without .., not /, /etc, /etc/hosts, /etc/hostname or /etc/resolv.conf, and not at or below /proc, /sys, /dev, /run/secrets, /var/run/secrets"

// mountPath rejects paths that hide files that every container needs, and paths that contain "..".
// Like Kubernetes, it accepts a trailing slash, repeated slashes and a missing leading slash.
func (c *checker) mountPath(key, p string) {
	const other = `choose another path, for example "/data"`
	clean := path.Clean("/" + p)
	switch {
	case p == "":
		c.bad(key, p, "is empty", pathAllowed, other)
	case clean == "/":
		c.bad(key, p, "would hide the container's root file system", pathAllowed, other)
	case clean == "/etc":
		c.bad(key, p, "would hide the container's DNS settings, users and certificates", pathAllowed,
			`mount only the subdirectory that the application writes to, for example "/etc/NAME"`)
	case slices.Contains([]string{"/etc/hosts", "/etc/hostname", "/etc/resolv.conf"}, clean):
		c.bad(key, p, "is a file that Kubernetes writes", pathAllowed, other)
	case slices.ContainsFunc([]string{"/proc", "/sys", "/dev", "/run/secrets", "/var/run/secrets"}, func(dir string) bool { return below(clean, dir) }):
		c.bad(key, p, "is in a system directory", pathAllowed, other)
	case slices.Contains(strings.Split(p, "/"), ".."):
		c.bad(key, p, `contains ".."`, pathAllowed, "use "+spec.Quote(clean))
	}
}

// below reports whether the clean path equals dir or is inside it.
func below(clean, dir string) bool { return clean == dir || strings.HasPrefix(clean, dir+"/") }

// propagation rejects mount settings that would hide the sidecar's mount from the container in
// privileged mode. Rejecting them avoids overriding them silently.
func (c *checker) propagation(key string, m corev1.VolumeMount) {
	if c.mode != Privileged {
		return
	}
	key = strings.TrimSuffix(key, ".mountPath")
	if p := m.MountPropagation; p != nil && *p != corev1.MountPropagationHostToContainer {
		c.bad(key+".mountPropagation", string(*p), "would prevent the container from seeing the volume",
			string(corev1.MountPropagationHostToContainer), "remove mountPropagation")
	}
	if r := m.RecursiveReadOnly; r != nil && *r != corev1.RecursiveReadOnlyDisabled {
		c.bad(key+".recursiveReadOnly", string(*r), "cannot be combined with a mount that the sidecar creates",
			string(corev1.RecursiveReadOnlyDisabled), "remove recursiveReadOnly")
	}
}

// platform rejects pods in which the sidecar cannot run.
func (c *checker) platform() {
	if os := c.pod.OS; os != nil && os.Name != corev1.Linux {
		c.bad("spec.os.name", string(os.Name), "cannot run the sidecar", string(corev1.Linux), "remove the annotations, or run the pod on Linux")
	}
	if c.mode == Privileged && spec.UserNamespace(c.pod) {
		c.bad("spec.hostUsers", "false", "prevents a privileged sidecar from mounting volumes", "true",
			"remove hostUsers, or use the node plugin (--mode=node)")
	}
	if c.mode == Dev || c.pod.HostNetwork || c.spec.Port == 0 {
		return
	}
	if name := declaringContainer(c.pod, c.spec.Port); name != "" {
		c.bad(spec.KeyPort, strconv.Itoa(int(c.spec.Port)), "is a port of container "+name, "a port that no container declares",
			"choose another port for the sidecar, or remove the annotation")
	}
}
