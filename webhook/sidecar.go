package webhook

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook/spec"
)

// ContainerName is the sidecar's name in every pod. It and volumes called "remora-..." are reserved.
const ContainerName = "remora"

// The paths in the sidecar's container. `remora dev` maps them to folders of its own.
const (
	DisksPath   = "/remora/disks"
	RunPath     = "/remora/run"
	VolumesPath = "/remora/volumes"
	KeysPath    = "/remora/keys"
)

// Port is where the sidecar answers /readyz, /status and /metrics in node and privileged mode. In a pod that has the node's network it would be the
// node's port, open to everybody and for one pod alone: there the sidecar answers at statusSocket, which only its own container sees.
const Port = 9440

const statusSocket = "unix:" + RunPath + "/sidecar.sock"

// address is where the sidecar of a pod answers, as its --listen has it, and as remora-init asks there.
func address(pod *corev1.PodSpec) (listen, probeTarget string) {
	if pod.HostNetwork {
		return statusSocket, statusSocket
	}
	return ":" + strconv.Itoa(Port), strconv.Itoa(Port)
}

// NodeSocket is where the node plugin serves a pod in node mode: mounts, Volume objects and keys of this pod alone.
const NodeSocket = DisksPath + "/run/node.sock"

const (
	disksVolume   = "remora-disks"
	runVolume     = "remora-run"
	volumesVolume = "remora-volumes"
	keysVolume    = "remora-keys"
)

// sidecar makes the native sidecar: an init container that is restarted always, starts before the application and stops
// after it.
func sidecar(s spec.Spec, m Mode, cfg Config, pod *corev1.PodSpec) corev1.Container {
	always := corev1.ContainerRestartPolicyAlways
	c := corev1.Container{
		Name:          ContainerName,
		Image:         cfg.image(),
		Args:          []string{"sidecar", "--mode=" + string(m)},
		Env:           environment(cfg),
		RestartPolicy: &always,
		Resources:     resources(s, pod),
	}
	for _, v := range s.Served() {
		c.Args = append(c.Args, "--volume="+v.Flag())
	}
	if policies := spec.FormatTracePolicies(s.Served()); policies != "" {
		c.Env = append(c.Env, corev1.EnvVar{Name: spec.TracePolicyVariable, Value: policies})
	}
	if uses := spec.FormatBucketUses(s.Served()); uses != "" {
		c.Env = append(c.Env, corev1.EnvVar{Name: spec.BucketVariable, Value: uses})
	}
	if sc := pod.SecurityContext; m != Dev && sc != nil && sc.FSGroup != nil {
		// kubelet does not do it: it would have to change owners through a mount that nobody serves yet.
		if *sc.FSGroup > 0 {
			c.Args = append(c.Args, fmt.Sprintf("--fs-group=%d", *sc.FSGroup))
		}
		policy := corev1.FSGroupChangeAlways
		if sc.FSGroupChangePolicy != nil {
			policy = *sc.FSGroupChangePolicy
		}
		c.Env = append(c.Env, corev1.EnvVar{Name: spec.FSGroupPolicyVariable, Value: string(policy)})
	}
	c.Args = append(c.Args, "--disks="+DisksPath)
	switch m {
	case Node:
		node(&c, cfg, pod)
		if slices.ContainsFunc(s.Served(), func(v spec.Volume) bool { return v.Bucket.From != "" }) {
			awaitRestore(&c, pod)
		}
		if spec.UserNamespace(pod) {
			c.VolumeMounts = append(c.VolumeMounts, idMappedMounts(s)...)
		}
	case Privileged:
		privileged(&c, pod)
		c.VolumeMounts = append(c.VolumeMounts, cfg.kubeletMounts()...)
	case Dev:
		dev(&c)
	}
	return c
}

func environment(cfg Config) []corev1.EnvVar {
	field := func(name, path string) corev1.EnvVar {
		return corev1.EnvVar{Name: name, ValueFrom: &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{FieldPath: path}}}
	}
	env := []corev1.EnvVar{
		field("POD_NAME", "metadata.name"),
		field("POD_NAMESPACE", "metadata.namespace"),
		field("POD_UID", "metadata.uid"),
		field("NODE_NAME", "spec.nodeName"),
	}
	if cfg.OTLPEndpoint != "" {
		env = append(env, corev1.EnvVar{Name: "OTEL_EXPORTER_OTLP_ENDPOINT", Value: cfg.OTLPEndpoint})
	}
	for _, v := range cfg.OTLPVariables {
		name, value, _ := strings.Cut(v, "=")
		env = append(env, corev1.EnvVar{Name: name, Value: strings.ReplaceAll(value, "$", "$$")}) // kubelet would expand $(NAME)
	}
	return env
}

// nobody is the uid and gid of the sidecar in node mode. The node plugin gives it directories of this owner, or of the pod's if that says another.
const nobodyID = 65534

// node gives the sidecar what the node plugin needs of it, and no rights: it passes Pod Security "restricted".
func node(c *corev1.Container, cfg Config, pod *corev1.PodSpec) {
	yes, no, id := true, false, int64(nobodyID)
	listen, probeTarget := address(pod)
	c.Args = append(c.Args, "--holder=unix:"+NodeSocket, "--authority=unix:"+NodeSocket, "--keys=unix:"+NodeSocket, "--listen="+listen)
	c.SecurityContext = &corev1.SecurityContext{
		RunAsUser: &id, RunAsGroup: &id, RunAsNonRoot: &yes,
		Privileged: &no, AllowPrivilegeEscalation: &no, ReadOnlyRootFilesystem: &yes,
		Capabilities:   &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
		SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
	}
	if cfg.PlatformUser {
		c.SecurityContext.RunAsUser = nil
	}
	c.VolumeMounts = append([]corev1.VolumeMount{{Name: disksVolume, MountPath: DisksPath}}, statusMounts(pod)...)
	c.Lifecycle = waitForMountsHook(probeTarget)
	c.ReadinessProbe = readinessProbe(probeTarget)
}

// idMappedMounts name the socket's folder and each disk directory, so that the runtime maps their owners.
func idMappedMounts(s spec.Spec) []corev1.VolumeMount {
	mount := func(name string) corev1.VolumeMount {
		return corev1.VolumeMount{Name: disksVolume, MountPath: path.Join(DisksPath, name), SubPath: name}
	}
	mounts := []corev1.VolumeMount{mount(path.Base(path.Dir(NodeSocket)))}
	mounts[0].ReadOnly = true // as the plugin mounts it: in a user namespace the runtime cannot change that
	for _, v := range s.Served() {
		mounts = append(mounts, mount(spec.DiskSubPath(v.Name)))
	}
	return mounts
}

// statusMounts are where the sidecar makes statusSocket, if it does.
func statusMounts(pod *corev1.PodSpec) []corev1.VolumeMount {
	if !pod.HostNetwork {
		return nil
	}
	return []corev1.VolumeMount{{Name: runVolume, MountPath: RunPath}}
}

// served holds the application back until the sidecar serves every mount: kubelet starts the next container when this hook has ended. A
// startup probe does the same, up to a second later: kubelet asks once a second, and not when the container has started
// (docs/decisions/0017).
func waitForMountsHook(probeTarget string) *corev1.Lifecycle {
	return &corev1.Lifecycle{PostStart: &corev1.LifecycleHandler{
		Exec: &corev1.ExecAction{Command: []string{"/bin/remora-init", "ready", probeTarget}}}}
}

// A probe of kubelet is a command in the sidecar, not a request to its port: in a service mesh that takes nothing but mutual TLS, kubelet's own
// requests never arrive, and what a mesh makes of them instead would be lost whenever the sidecar is injected again. The command asks for
// probeLooks before it fails, and says why; so one question in half a minute is enough, and the pod hears of a served mount at once. The 0 before
// the port or socket tells it so. A remora-init that does not know this (0.1.0) reads the same port, and asks until kubelet's patience ends.
const (
	probePollSeconds = 20 // seconds, as long as cmd/remora-init looks
	probeTimeout     = probePollSeconds + 10
)

func probe(probeTarget string) corev1.Probe {
	return corev1.Probe{
		ProbeHandler:   corev1.ProbeHandler{Exec: &corev1.ExecAction{Command: []string{"/bin/remora-init", "ready", "0" + probeTarget}}},
		TimeoutSeconds: probeTimeout,
	}
}

// readinessProbe takes a pod from its Services when a volume of it is not served for half a minute, and says why in its events. A sidecar
// that is killed is back long before. It costs no time at the start: kubelet asks as soon as the hook has ended.
func readinessProbe(probeTarget string) *corev1.Probe {
	p := probe(probeTarget)
	p.PeriodSeconds, p.FailureThreshold = 30, 1
	return &p
}

// startupProbe is what privileged mode has instead of the hook. A kubelet that is restarted while the hook runs forgets the hook, not the probe, and
// what a container of this mode would find before the mount is there is not a mount on which it waits. After 5 minutes the container starts again.
func startupProbe(probeTarget string) *corev1.Probe {
	p := probe(probeTarget)
	p.PeriodSeconds, p.FailureThreshold = 1, 300/probePollSeconds
	return &p
}

// awaitRestore puts a probe that waits for a week in place of the hook. A restore may take hours, and while a
// hook runs, kubelet neither shows the container's log nor deletes the pod.
func awaitRestore(c *corev1.Container, pod *corev1.PodSpec) {
	_, probeTarget := address(pod)
	c.Lifecycle, c.StartupProbe = nil, startupProbe(probeTarget)
	c.StartupProbe.FailureThreshold = 7 * 24 * 3600 / probePollSeconds
}

func dev(c *corev1.Container) {
	c.Args = append(c.Args,
		"--listen=unix:"+RunPath+"/sidecar.sock", "--holder=unix:"+RunPath+"/holder.sock", "--authority=file:"+VolumesPath, "--keys=file:"+KeysPath)
	c.VolumeMounts = []corev1.VolumeMount{
		{Name: disksVolume, MountPath: DisksPath},
		{Name: runVolume, MountPath: RunPath},
		{Name: volumesVolume, MountPath: VolumesPath},
		{Name: keysVolume, MountPath: KeysPath},
	}
}

// Driver is the CSI driver of the node plugin. Volumes of it are the injector's alone.
const Driver = "remora.dev"

// The attributes of a volume of Driver: what the node plugin is asked for. They are requests, not rights: whose volumes and
// directories a pod gets is decided by who it is.
const (
	AttributeKind   = "kind"   // KindMount, KindLocal or KindDisks
	AttributeVolume = "volume" // of KindMount and KindLocal: the pod volume's name
	AttributeClass  = "class"  // of KindLocal
	AttributeSize   = "size"   // of KindLocal: bytes

	KindMount = "mount" // a file system that the sidecar serves
	KindLocal = "local" // a directory of the node's disk, without a sidecar
	KindDisks = "disks" // the disk directories and the socket of the pod's sidecar
)

// ownVolumes are the pod volumes that the sidecar needs for itself.
func ownVolumes(m Mode, cfg Config, pod *corev1.PodSpec) []corev1.Volume {
	var volumes []corev1.Volume
	switch m {
	case Dev:
		return []corev1.Volume{emptyDir(disksVolume), emptyDir(runVolume), emptyDir(volumesVolume), emptyDir(keysVolume)}
	case Node:
		volumes = []corev1.Volume{inline(disksVolume, map[string]string{AttributeKind: KindDisks})}
	case Privileged:
		volumes = append([]corev1.Volume{hostPath(disksVolume, cfg.root()), token()}, cfg.kubeletVolumes()...)
	}
	if pod.HostNetwork {
		volumes = append(volumes, emptyDir(runVolume))
	}
	return volumes
}

// podVolume is what a Remora volume is in the pod.
func podVolume(m Mode, cfg Config, v spec.Volume) corev1.Volume {
	switch {
	case m == Privileged:
		return hostPath(v.Name, path.Join(cfg.root(), MountsFolder))
	case m != Node:
		return emptyDir(v.Name)
	case v.Engine == v1alpha1.EngineLocal:
		return inline(v.Name, map[string]string{AttributeKind: KindLocal, AttributeVolume: v.Name, AttributeClass: v.Class, AttributeSize: strconv.FormatInt(v.Size, 10)})
	default:
		return inline(v.Name, map[string]string{AttributeKind: KindMount, AttributeVolume: v.Name})
	}
}

func inline(name string, attributes map[string]string) corev1.Volume {
	return corev1.Volume{Name: name, VolumeSource: corev1.VolumeSource{CSI: &corev1.CSIVolumeSource{Driver: Driver, VolumeAttributes: attributes}}}
}

// isInline says whether v is a volume of the node plugin.
func isInline(v corev1.Volume) bool { return v.CSI != nil && v.CSI.Driver == Driver }

func emptyDir(name string) corev1.Volume {
	return corev1.Volume{Name: name, VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}}
}
