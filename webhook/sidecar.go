package webhook

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/webhook/spec"
)

// ContainerName is the name of the sidecar in every pod. This name and names that start with
// "remora-" are reserved.
const ContainerName = "remora"

// Paths inside the sidecar container. `remora dev` maps them to its own directories.
const (
	DisksPath   = "/remora/disks"
	RunPath     = "/remora/run"
	VolumesPath = "/remora/volumes"
	KeysPath    = "/remora/keys"
)

// NodeSocket is the per-pod socket of the node plugin in node mode. It provides only that pod's
// mounts, Volume objects and keys.
const NodeSocket = DisksPath + "/run/node.sock"

const (
	disksVolume   = "remora-disks"
	runVolume     = "remora-run"
	volumesVolume = "remora-volumes"
	keysVolume    = "remora-keys"
)

// sidecar returns the native sidecar: an init container with restartPolicy Always, which starts
// before the application and stops after it.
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
	if len(s.Provisioned) > 0 {
		c.Args = append(c.Args, spec.FlagClaims)
	}
	if policies := spec.FormatTracePolicies(s.Served()); policies != "" {
		c.Env = append(c.Env, corev1.EnvVar{Name: spec.TracePolicyVariable, Value: policies})
	}
	if uses := spec.FormatBucketUses(s.Served()); uses != "" {
		c.Env = append(c.Env, corev1.EnvVar{Name: spec.BucketVariable, Value: uses})
	}
	if sc := pod.SecurityContext; m != Dev && sc != nil && sc.FSGroup != nil {
		// The sidecar applies fsGroup itself. The kubelet cannot, because it would have to change
		// ownership through a mount that is not being served yet.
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
	at := statusAddressOf(s, pod)
	switch m {
	case Node:
		node(&c, cfg, pod, at)
		if spec.UserNamespace(pod) {
			c.VolumeMounts = append(c.VolumeMounts, idMappedMounts(s)...)
		}
	case Privileged:
		privileged(&c, pod, at)
		c.VolumeMounts = append(c.VolumeMounts, cfg.kubeletMounts()...)
	case Dev:
		dev(&c)
	}
	if m != Dev && mayStartSlowly(s) {
		awaitSlowStart(&c, at)
	}
	if m != Dev && mayHaveDisk(s) {
		announceTermination(&c, at)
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
	if cfg.Workload != "" {
		env = append(env, corev1.EnvVar{Name: spec.WorkloadVariable, Value: cfg.Workload})
	}
	if cfg.LogLevel != "" {
		env = append(env, corev1.EnvVar{Name: spec.LogLevelVariable, Value: cfg.LogLevel})
	}
	if cfg.OTLPEndpoint != "" {
		env = append(env, corev1.EnvVar{Name: "OTEL_EXPORTER_OTLP_ENDPOINT", Value: telemetry.WithoutCredentials(cfg.OTLPEndpoint)})
	}
	for _, v := range cfg.OTLPVariables {
		name, value, _ := strings.Cut(v, "=")
		// Escape $ so that the kubelet does not expand $(NAME).
		env = append(env, corev1.EnvVar{Name: name, Value: strings.ReplaceAll(value, "$", "$$")})
	}
	return env
}

// nobodyID is the UID and GID of the sidecar in node mode. The node plugin makes this user the
// owner of the sidecar's directories, unless the pod specifies a different user.
const nobodyID = 65534

// node configures the sidecar for node mode. The container has no privileges and meets the
// "restricted" Pod Security level.
func node(c *corev1.Container, cfg Config, pod *corev1.PodSpec, at statusAddress) {
	yes, no, id := true, false, int64(nobodyID)
	c.Args = append(c.Args, "--holder=unix:"+NodeSocket, "--authority=unix:"+NodeSocket, "--keys=unix:"+NodeSocket, "--listen="+at.listen)
	c.SecurityContext = &corev1.SecurityContext{
		RunAsUser: &id, RunAsGroup: &id, RunAsNonRoot: &yes,
		Privileged: &no, AllowPrivilegeEscalation: &no, ReadOnlyRootFilesystem: &yes,
		Capabilities:   &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
		SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
	}
	if cfg.PlatformUser {
		deferToPlatform(c.SecurityContext, pod)
	}
	c.VolumeMounts = append([]corev1.VolumeMount{{Name: disksVolume, MountPath: DisksPath}}, statusMounts(pod)...)
	c.Lifecycle = waitForMountsHook(at.probe)
	c.ReadinessProbe = readinessProbe(at.probe)
}

// deferToPlatform makes the sidecar fit whichever of OpenShift's SecurityContextConstraints admits
// the pod. restricted-v2 assigns the user and the seccomp profile. anyuid allows no profile, and
// requires MKNOD to be dropped by name.
func deferToPlatform(sc *corev1.SecurityContext, pod *corev1.PodSpec) {
	sc.SeccompProfile = nil
	sc.Capabilities.Drop = append(sc.Capabilities.Drop, "MKNOD")
	// A sidecar that inherited root would violate its runAsNonRoot.
	if p := pod.SecurityContext; p == nil || p.RunAsUser == nil || *p.RunAsUser != 0 {
		sc.RunAsUser = nil
	}
}

// idMappedMounts returns separate mounts for the socket directory and each disk directory, so that
// the container runtime ID-maps them.
func idMappedMounts(s spec.Spec) []corev1.VolumeMount {
	mount := func(name string) corev1.VolumeMount {
		return corev1.VolumeMount{Name: disksVolume, MountPath: path.Join(DisksPath, name), SubPath: name}
	}
	mounts := []corev1.VolumeMount{mount(path.Base(path.Dir(NodeSocket)))}
	// The plugin mounts the socket directory read-only, and the runtime cannot change that in a
	// user namespace.
	mounts[0].ReadOnly = true
	for _, v := range s.Served() {
		mounts = append(mounts, mount(spec.DiskSubPath(v.Name)))
	}
	for _, p := range s.Provisioned {
		mounts = append(mounts, mount(spec.DiskSubPath(p.Volume)))
	}
	return mounts
}

// statusMounts returns the mount for statusSocket if the pod uses hostNetwork.
func statusMounts(pod *corev1.PodSpec) []corev1.VolumeMount {
	if !pod.HostNetwork {
		return nil
	}
	return []corev1.VolumeMount{{Name: runVolume, MountPath: RunPath}}
}

// waitForMountsHook returns a postStart hook that delays the application until the sidecar serves
// every mount. The kubelet starts the next container only after the hook has finished. A startup
// probe would have the same effect but add up to a second, because the kubelet probes once per
// second and not immediately at container start (docs/decisions/0017).
func waitForMountsHook(probeTarget string) *corev1.Lifecycle {
	return &corev1.Lifecycle{PostStart: &corev1.LifecycleHandler{
		Exec: &corev1.ExecAction{Command: []string{"/bin/remora-init", "ready", probeTarget}}}}
}

// The probes execute a command in the sidecar instead of sending HTTP requests. A service mesh with
// strict mutual TLS blocks the kubelet's requests, and the mesh's probe rewriting would be lost on
// every reinjection.
//
// The command polls for probePollSeconds and prints the reason if it fails. One probe every 30
// seconds is therefore enough, and the pod becomes ready as soon as its mounts are served. A
// leading 0 before the port or socket selects this behavior.
const (
	probePollSeconds = 20 // must match the polling time in cmd/remora-init
	probeTimeout     = probePollSeconds + 10
)

func probe(probeTarget string) corev1.Probe {
	return corev1.Probe{
		Exec:           &corev1.ExecAction{Command: []string{"/bin/remora-init", "ready", "0" + probeTarget}},
		TimeoutSeconds: probeTimeout,
	}
}

// readinessProbe removes a pod from its Services when one of its volumes has not been served for
// about 30 seconds, and the reason appears in the pod's events. A killed sidecar restarts well
// within that time. The probe does not delay startup, because the kubelet runs it as soon as the
// hook finishes.
func readinessProbe(probeTarget string) *corev1.Probe {
	p := probe(probeTarget)
	p.PeriodSeconds, p.FailureThreshold = 30, 1
	return &p
}

// startupProbe replaces the postStart hook in privileged mode. A kubelet that restarts during the
// hook forgets the hook but not the probe. In this mode, a container that started too early would
// see a plain directory instead of blocking on the mount. After 5 minutes of failures, the sidecar
// is restarted.
func startupProbe(probeTarget string) *corev1.Probe {
	p := probe(probeTarget)
	p.PeriodSeconds, p.FailureThreshold = 1, 300/probePollSeconds
	return &p
}

// mayStartSlowly reports whether a volume may need hours before it is mounted: for a restore, or for the
// check or the manual repair of a block-backed volume, during which the sidecar must keep serving the disk.
func mayStartSlowly(s spec.Spec) bool {
	return slices.ContainsFunc(s.Served(), func(v spec.Volume) bool { return v.Bucket.From != "" || v.FSType != "" }) ||
		slices.ContainsFunc(s.Provisioned, func(p spec.Provisioned) bool { return p.Restores })
}

// awaitSlowStart replaces the postStart hook with a startup probe that waits for hours. While a hook
// runs, the kubelet neither serves the container's logs nor deletes the pod.
func awaitSlowStart(c *corev1.Container, at statusAddress) {
	c.Lifecycle, c.StartupProbe = nil, startupProbe(at.probe)
	c.StartupProbe.FailureThreshold = 7 * 24 * 3600 / probePollSeconds
}

// mayHaveDisk reports whether a pod may have a block-backed volume or a raw device. The mode of a
// claim is certain only after it is bound.
func mayHaveDisk(s spec.Spec) bool {
	return len(s.Provisioned) > 0 || slices.ContainsFunc(s.Served(), func(v spec.Volume) bool { return v.FSType != "" })
}

// announceTermination adds a preStop hook, with which the sidecar starts to write back its disks.
// The kubelet runs the hook at once, but sends SIGTERM only after the application has exited.
func announceTermination(c *corev1.Container, at statusAddress) {
	c.Lifecycle = cmp.Or(c.Lifecycle, &corev1.Lifecycle{})
	c.Lifecycle.PreStop = &corev1.LifecycleHandler{
		Exec: &corev1.ExecAction{Command: []string{"/bin/remora-init", "terminating", at.probe}}}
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

// Driver is the name of the node plugin's CSI driver. Only the injector may add volumes that use
// it.
const Driver = "remora.dev"

// Volume attributes that tell the node plugin what to provide. They grant no access: the pod's
// identity determines which volumes and directories it gets.
const (
	AttributeKind   = "kind"   // KindMount, KindLocal or KindDisks
	AttributeVolume = "volume" // for KindMount and KindLocal, the pod volume's name
	AttributeClass  = "class"  // for KindLocal, the class name
	AttributeSize   = "size"   // for KindLocal, the size in bytes

	KindMount = "mount" // a file system that the sidecar serves
	KindLocal = "local" // a directory on the node's disk, without a sidecar
	KindDisks = "disks" // the disk directories and the socket of the pod's sidecar
)

// ownVolumes returns the pod volumes that the sidecar itself needs.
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

// podVolume returns the pod volume that represents a Remora volume in the given mode.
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
	return corev1.Volume{Name: name, CSI: &corev1.CSIVolumeSource{Driver: Driver, VolumeAttributes: attributes}}
}

// isInline reports whether v is an inline CSI volume of the node plugin.
func isInline(v corev1.Volume) bool { return v.CSI != nil && v.CSI.Driver == Driver }

func emptyDir(name string) corev1.Volume {
	return corev1.Volume{Name: name, EmptyDir: &corev1.EmptyDirVolumeSource{}}
}
