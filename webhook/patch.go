package webhook

import (
	"encoding/json"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/webhook/spec"
)

// Revision is the version of the injection format, which is recorded in the status annotation. It
// is incremented when the injection changes.
const Revision = "1"

// status is the value of the remora.dev/status annotation. It records the injector's changes so
// that a later injection can update or undo them.
type status struct {
	Revision string `json:"revision"`
	Mode     Mode   `json:"mode"`
	// Containers lists the added containers. It is empty if the node plugin serves all volumes
	// itself.
	Containers []string `json:"containers"`
	// Volumes lists the Remora volumes.
	Volumes []string `json:"volumes"`
	// Provisioned lists the claims for which the sidecar was added.
	Provisioned []spec.Provisioned `json:"provisioned,omitempty"`
	// Added lists the pod volumes that the injector added, including the sidecar's own volumes.
	Added []string `json:"added"`
	// Replaced holds the original sources of replaced pod volumes, and Claims holds the removed
	// volumeClaimTemplates.
	Replaced map[string]corev1.VolumeSource `json:"replaced,omitempty"`
	Claims   []json.RawMessage              `json:"claims,omitempty"`
	// Nodes lists the nodes to which the pod was pinned.
	Nodes []string `json:"nodes,omitempty"`
	Preference
	// Annotations lists the keys of the injected annotations, other than the status itself.
	Annotations []string `json:"annotations,omitempty"`
	// PullSecrets lists the image pull secrets that the injector added.
	PullSecrets []string `json:"pullSecrets,omitempty"`
	// Port is the sidecar's port if it differs from the constant Port.
	Port int32 `json:"port,omitempty"`
	// Injector is Config.Revision.
	Injector string `json:"injector,omitempty"`
}

// readStatus parses the status annotation. It returns the zero status if the annotation is missing
// or malformed. Check rejects malformed ones.
func readStatus(annotations map[string]string) (s status) {
	_ = json.Unmarshal([]byte(annotations[spec.KeyStatus]), &s)
	return s
}

// Live holds the injector's inputs that are not part of the pod template.
type Live struct {
	// Nodes restricts the pod to the nodes that hold its volumes. If it is empty, the pod may run
	// anywhere.
	Nodes []string
	Preference
	// Keep is set if the pod is going through admission. A previously injected sidecar then keeps
	// the defaults that the API server applied to it.
	Keep bool
	// Claims holds the volumeClaimTemplates removed from the pod's workload, so that undoing the
	// injection can restore them.
	Claims []json.RawMessage
}

// Patch returns a copy of the pod template with the sidecar and volumes that s requests. It removes
// anything from an earlier injection that s no longer needs, so an empty Spec undoes the injection.
// The template must have passed Check. Patch is pure and idempotent.
func Patch(t corev1.PodTemplateSpec, s spec.Spec, m Mode, cfg Config, live Live) corev1.PodTemplateSpec {
	out := *t.DeepCopy()
	old := readStatus(t.Annotations)
	var granted granted
	if live.Keep {
		granted = grants(out.Spec)
	}
	out.Spec.InitContainers = slices.DeleteFunc(out.Spec.InitContainers, func(c corev1.Container) bool { return c.Name == ContainerName })
	added := placeVolumes(&out.Spec, s, m, cfg, old)
	redirectMounts(&out.Spec, s, m, old)
	if s.Empty() {
		live.Nodes, live.Preference = nil, Preference{}
	} else if out.Annotations == nil {
		out.Annotations = map[string]string{}
	}
	unprefer(&out.Spec, old.Preference)
	pin(&out.Spec, live.Nodes, old.Nodes)
	prefer(&out.Spec, live.Preference)
	colocate(&out, live.Preference, old.Preference)
	delete(out.Annotations, spec.KeyStatus)
	held := append(blockNodeScaleDown(&out, s, m, old), bypassServiceMesh(&out, s, m, old)...)
	pullSecrets := placePullSecrets(&out.Spec, s, cfg, old)
	if s.Empty() {
		return out
	}
	if cfg.SELinuxLevel != "" && len(s.Provisioned) > 0 {
		defaultSELinuxLevel(&out.Spec, cfg.SELinuxLevel)
	}
	now := status{
		Revision: Revision, Mode: m, Containers: []string{}, Added: added, Nodes: live.Nodes, Annotations: held, Injector: cfg.Revision,
		Replaced: replaced(t.Spec, s, old), Claims: live.Claims, Preference: live.Preference, Provisioned: s.Provisioned,
		PullSecrets: pullSecrets,
	}
	if s.NeedsSidecar() {
		c := sidecar(s, m, cfg, &out.Spec)
		granted.keep(&c)
		out.Spec.InitContainers = append([]corev1.Container{c}, out.Spec.InitContainers...)
		now.Containers = []string{ContainerName}
		if port := choosePort(s, &out.Spec); port != Port && m != Dev && !out.Spec.HostNetwork {
			now.Port = port
		}
	}
	for _, v := range s.Volumes {
		now.Volumes = append(now.Volumes, v.Name)
	}
	text, err := json.Marshal(now)
	if err != nil {
		panic(err) // marshaling the status cannot fail
	}
	out.Annotations[spec.KeyStatus] = string(text)
	return out
}

// Uninject returns a pod of node mode without its injection and its annotated volumes, even if it has lost its
// annotations. Those volumes become the returned emptyDirs.
func Uninject(t corev1.PodTemplateSpec) (_ corev1.PodTemplateSpec, emptied []string, injected bool) {
	if !slices.ContainsFunc(t.Spec.Volumes, isInline) {
		return t, nil, false
	}
	t = *t.DeepCopy()
	old := readStatus(t.Annotations)
	old.Added, old.Replaced = nil, nil
	for _, v := range t.Spec.Volumes {
		if spec.Reserved(v.Name) {
			old.Added = append(old.Added, v.Name)
		} else if isInline(v) {
			emptied = append(emptied, v.Name)
		}
	}
	text, _ := json.Marshal(old) // plain data, so encoding cannot fail
	metav1.SetMetaDataAnnotation(&t.ObjectMeta, spec.KeyStatus, string(text))
	t = Patch(t, spec.Spec{}, Node, Config{}, Live{})
	maps.DeleteFunc(t.Annotations, func(key, _ string) bool { return NamesVolumes(key) })
	return t, emptied, true
}

// NamesVolumes reports whether an annotation of a pod requests or configures annotated volumes.
func NamesVolumes(key string) bool { return spec.Ours(key) && key != spec.KeyPort }

// placeVolumes updates the pod's volumes for the injection. It returns the names of the volumes
// that the pod's author did not declare. Those are appended at the end, or keep their positions if
// they are the same as in the previous injection.
func placeVolumes(p *corev1.PodSpec, s spec.Spec, m Mode, cfg Config, old status) (added []string) {
	var want []corev1.Volume
	if s.NeedsSidecar() {
		want = ownVolumes(m, cfg, p)
	}
	for _, v := range s.Volumes {
		want = append(want, podVolume(m, cfg, v))
	}
	for _, v := range want {
		if indexVolume(p.Volumes, v.Name) < 0 || slices.Contains(old.Added, v.Name) {
			added = append(added, v.Name)
		}
	}
	unchanged := slices.Equal(added, old.Added)
	var volumes []corev1.Volume
	for _, v := range p.Volumes {
		if slices.Contains(old.Added, v.Name) && !unchanged {
			continue
		}
		if i := indexVolume(want, v.Name); i >= 0 {
			v = want[i]
		} else if was, ok := old.Replaced[v.Name]; ok && injectedVolume(v) {
			v.VolumeSource = was
		} else if isInline(v) || isMountsHostPath(v) && old.Mode == Privileged && slices.Contains(old.Volumes, v.Name) {
			v = emptyDir(v.Name) // restore the volume from before the injection
		}
		volumes = append(volumes, v)
	}
	for _, v := range want {
		if indexVolume(volumes, v.Name) < 0 {
			volumes = append(volumes, v)
		}
	}
	p.Volumes = volumes
	return added
}

// placePullSecrets appends the pull secrets of the sidecar's image in place of those of an earlier
// injection. It returns the names that the pod's author did not list.
func placePullSecrets(p *corev1.PodSpec, s spec.Spec, cfg Config, old status) (added []string) {
	p.ImagePullSecrets = slices.DeleteFunc(p.ImagePullSecrets, func(r corev1.LocalObjectReference) bool {
		return slices.Contains(old.PullSecrets, r.Name)
	})
	for _, name := range cfg.ImagePullSecrets {
		if r := (corev1.LocalObjectReference{Name: name}); s.NeedsSidecar() && !slices.Contains(p.ImagePullSecrets, r) {
			p.ImagePullSecrets, added = append(p.ImagePullSecrets, r), append(added, name)
		}
	}
	return added
}

func indexVolume(volumes []corev1.Volume, name string) int {
	return slices.IndexFunc(volumes, func(v corev1.Volume) bool { return v.Name == name })
}

// container holds the fields that all kinds of containers have in common.
type container = corev1.EphemeralContainerCommon

// eachContainer calls visit for each container of a pod, with the name of its list. visit may
// modify the container.
func eachContainer(p *corev1.PodSpec, visit func(list string, c *container)) {
	for i := range p.InitContainers {
		visit("initContainers", (*container)(&p.InitContainers[i]))
	}
	for i := range p.Containers {
		visit("containers", (*container)(&p.Containers[i]))
	}
	for i := range p.EphemeralContainers {
		visit("ephemeralContainers", &p.EphemeralContainers[i].EphemeralContainerCommon)
	}
}
