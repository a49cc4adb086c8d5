package webhook

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/webhook/spec"
)

// Verify checks a pod at the end of admission, when no webhook can change it anymore, and reports
// differences from what the injector produces. Other webhooks may remove restartPolicy, modify the
// sidecar or insert their containers before it. Environment variables, mounts and limits that the
// API server or a service mesh adds to the sidecar are allowed.
func Verify(t corev1.PodTemplateSpec, s spec.Spec, m Mode, cfg Config) []spec.Problem {
	problems := Check(t, nil, s, m)
	v := verifier{pod: &t.Spec, spec: s, mode: m}
	if s.NeedsSidecar() {
		v.sidecar(sidecar(s, m, cfg, &t.Spec), cfg)
		v.order()
	}
	v.podVolumes(cfg)
	v.redirectedMounts()
	return append(problems, v.problems...)
}

type verifier struct{ checker }

const otherWebhook = "exclude the pod, or init containers named remora, from the other mutating webhook " +
	"(kubectl get mutatingwebhookconfigurations lists them)"

func (v *verifier) changed(key, value, what, allowed string) {
	v.bad(key, value, what+" after the injection", allowed, otherWebhook)
}

// sidecar compares the pod's sidecar with the container that the injector produces.
func (v *verifier) sidecar(want corev1.Container, cfg Config) {
	const key = "spec.initContainers[" + ContainerName + "]"
	i := slices.IndexFunc(v.pod.InitContainers, func(c corev1.Container) bool { return c.Name == ContainerName })
	if i < 0 {
		v.bad("spec.initContainers", ContainerName,
			"is missing: the pod was not injected, or another webhook removed the sidecar", "the injected sidecar",
			"check that Remora's MutatingWebhookConfiguration exists, and check the other mutating webhooks")
		return
	}
	have := v.pod.InitContainers[i]
	if p := have.RestartPolicy; p == nil || *p != corev1.ContainerRestartPolicyAlways {
		v.changed(key+".restartPolicy", restartPolicy(have), "was removed", string(corev1.ContainerRestartPolicyAlways))
	}
	if !cfg.Allows(have.Image) {
		v.changed(key+".image", have.Image, "was changed", want.Image)
	}
	if len(have.Command) > 0 || !slices.Equal(have.Args, want.Args) {
		v.changed(key+".args", fmt.Sprint(append(slices.Clone(have.Command), have.Args...)), "was changed", fmt.Sprint(want.Args))
	}
	if !sameProbe(have.StartupProbe, want.StartupProbe) {
		v.changed(key+".startupProbe", "", "was changed", "as the injector wrote it")
	}
	if !reflect.DeepEqual(postStart(have), postStart(want)) {
		v.changed(key+".lifecycle.postStart", "", "was changed", "as the injector wrote it")
	}
	for _, e := range want.Env {
		if e.Name == spec.LogLevelVariable { // two webhooks have different levels while a change is rolled out
			continue
		}
		if !slices.ContainsFunc(have.Env, func(h corev1.EnvVar) bool { return h.Name == e.Name && sameSource(h, e) }) {
			v.changed(key+".env", e.Name, "was changed", "as the injector wrote it")
		}
	}
	// Only the administrator may choose where spans are exported, so exporter variables added by
	// another webhook are rejected.
	for _, h := range have.Env {
		if strings.HasPrefix(h.Name, "OTEL_EXPORTER_") && !slices.ContainsFunc(want.Env, func(e corev1.EnvVar) bool {
			return h.Name == e.Name && sameSource(h, e) // the later of two variables with one name applies
		}) {
			v.changed(key+".env", h.Name, "was added",
				"only injected variables, which the administrator sets with --otlp-endpoint and --otlp-variable")
		}
	}
	for _, w := range want.VolumeMounts {
		if !slices.ContainsFunc(have.VolumeMounts, func(h corev1.VolumeMount) bool { return sameMount(h, w) }) {
			v.changed(key+".volumeMounts", w.Name, "was changed", w.MountPath)
		}
	}
	v.memory(key, have, want)
	v.securityContext(key, have.SecurityContext, want.SecurityContext)
}

// postStart returns the container's postStart hook, which delays the next container, or nil.
func postStart(c corev1.Container) *corev1.LifecycleHandler {
	if c.Lifecycle == nil {
		return nil
	}
	return c.Lifecycle.PostStart
}

func restartPolicy(c corev1.Container) string {
	if c.RestartPolicy == nil {
		return ""
	}
	return string(*c.RestartPolicy)
}

// sameProbe reports whether two probes perform the same check.
func sameProbe(have, want *corev1.Probe) bool {
	if have == nil || want == nil {
		return have == want
	}
	return reflect.DeepEqual(have.Exec, want.Exec)
}

// sameSource reports whether two environment variables have the same value or field reference. It
// ignores the apiVersion that the API server adds to a field reference.
func sameSource(a, b corev1.EnvVar) bool {
	field := func(e corev1.EnvVar) string {
		if e.ValueFrom == nil || e.ValueFrom.FieldRef == nil {
			return ""
		}
		return e.ValueFrom.FieldRef.FieldPath
	}
	return a.Value == b.Value && field(a) == field(b)
}

func sameMount(have, want corev1.VolumeMount) bool {
	propagation := func(m corev1.VolumeMount) corev1.MountPropagationMode {
		if m.MountPropagation == nil {
			return corev1.MountPropagationNone
		}
		return *m.MountPropagation
	}
	return have.Name == want.Name && have.MountPath == want.MountPath && have.SubPath == want.SubPath && have.SubPathExpr == want.SubPathExpr &&
		have.ReadOnly == want.ReadOnly && propagation(have) == propagation(want)
}

// securityContext compares the sidecar's security context with the injected one. Fields that the
// injector does not set may have any value, except that no capabilities may be added.
func (v *verifier) securityContext(key string, have, want *corev1.SecurityContext) {
	if have == nil || want == nil {
		if have != nil || want != nil {
			v.changed(key+".securityContext", "", "was changed", "as the injector wrote it")
		}
		return
	}
	differs := func(h, w any) bool { return !reflect.ValueOf(w).IsNil() && !reflect.DeepEqual(h, w) }
	added := have.Capabilities != nil && len(have.Capabilities.Add) > 0
	// OpenShift adds names to the dropped capabilities, which changes nothing beside ALL.
	kept := want.Capabilities != nil && (have.Capabilities == nil || !slices.Contains(have.Capabilities.Drop, "ALL"))
	for name, bad := range map[string]bool{
		"privileged":               differs(have.Privileged, want.Privileged),
		"runAsUser":                differs(have.RunAsUser, want.RunAsUser),
		"runAsGroup":               differs(have.RunAsGroup, want.RunAsGroup),
		"runAsNonRoot":             differs(have.RunAsNonRoot, want.RunAsNonRoot),
		"readOnlyRootFilesystem":   differs(have.ReadOnlyRootFilesystem, want.ReadOnlyRootFilesystem),
		"allowPrivilegeEscalation": differs(have.AllowPrivilegeEscalation, want.AllowPrivilegeEscalation),
		"capabilities":             added || kept,
		"seccompProfile":           differs(have.SeccompProfile, want.SeccompProfile),
	} {
		if bad {
			v.changed(key+".securityContext", name, "was changed", "as the injector wrote it")
		}
	}
}

// order rejects an init container that mounts a Remora volume but runs before the sidecar, because
// it would block forever.
func (v *verifier) order() {
	for _, c := range v.pod.InitContainers {
		if c.Name == ContainerName {
			return
		}
		for _, m := range c.VolumeMounts {
			provisioned := slices.ContainsFunc(v.spec.Provisioned, func(p spec.Provisioned) bool { return p.Volume == m.Name })
			if _, ours := v.spec.Find(m.Name); ours || provisioned {
				v.bad("spec.initContainers["+c.Name+"]", m.Name,
					"is mounted by an init container that runs before the sidecar and would wait for the volume forever",
					"the remora container before the containers that use its volumes", otherWebhook)
			}
		}
	}
}

// podVolumes compares the pod's volumes with those that the injector produces.
func (v *verifier) podVolumes(cfg Config) {
	var want []corev1.Volume
	if v.spec.NeedsSidecar() {
		want = ownVolumes(v.mode, cfg, v.pod)
	}
	for _, volume := range v.spec.Volumes {
		want = append(want, podVolume(v.mode, cfg, volume))
	}
	for _, w := range want {
		i := indexVolume(v.pod.Volumes, w.Name)
		switch {
		case i < 0:
			v.changed("spec.volumes", w.Name, "was removed", "as the injector wrote it")
		case w.EmptyDir != nil && isEmptyDir(v.pod.Volumes[i]):
		case !reflect.DeepEqual(v.pod.Volumes[i], w):
			v.changed("spec.volumes", w.Name, "was changed", "as the injector wrote it")
		}
	}
}

// VerifyPlain checks a pod that requests no Remora volumes or has opted out. Such a pod must not
// contain the sidecar, CSI volumes or status annotation that only the injector may add.
func VerifyPlain(t corev1.PodTemplateSpec, m Mode) []spec.Problem {
	c := checker{pod: &t.Spec, mode: m}
	for _, v := range t.Spec.Volumes {
		if isInline(v) {
			c.inline(v)
		}
	}
	for _, k := range t.Spec.InitContainers {
		if k.Name == ContainerName {
			c.bad("spec.initContainers", k.Name, "is reserved for the injected sidecar, but the pod requests no Remora volume",
				"other container names", "rename the container, or request a Remora volume")
		}
	}
	if text, ok := t.Annotations[spec.KeyStatus]; ok {
		c.bad(spec.KeyStatus, text, "is set, but the pod requests no Remora volume",
			"the value that the injector wrote", "remove the annotation")
	}
	return c.problems
}

// VerifyUpdate checks an update of a running pod. The sidecar image may change only to an image
// that the administrator allows. Ephemeral containers may mount the pod's volumes, but not the
// sidecar's own volumes.
func VerifyUpdate(old, now corev1.PodTemplateSpec, cfg Config) []spec.Problem {
	c := checker{pod: &now.Spec}
	image := func(p corev1.PodSpec) string {
		i := slices.IndexFunc(p.InitContainers, func(c corev1.Container) bool { return c.Name == ContainerName })
		if i < 0 {
			return ""
		}
		return p.InitContainers[i].Image
	}
	before := image(old.Spec)
	if before == "" && !slices.ContainsFunc(now.Spec.Volumes, isInline) {
		return nil
	}
	if after := image(now.Spec); after != before && readStatus(now.Annotations).Mode == Privileged {
		c.bad("spec.initContainers["+ContainerName+"].image", after,
			"would break the mounts of a running pod, because in privileged mode they do not survive a sidecar restart",
			before, "change the image in the webhook (--image), and restart the workload")
	} else if after != before && !cfg.Allows(after) {
		c.bad("spec.initContainers["+ContainerName+"].image", after, "is not an allowed sidecar image in this cluster",
			cfg.image(), "ask the administrator to allow the image with --allow-image")
	}
	if was, is := old.Annotations[spec.KeyStatus], now.Annotations[spec.KeyStatus]; was != is {
		c.bad(spec.KeyStatus, is, "is set by the injector and cannot change on a running pod", was, "revert the change")
	}
	for _, e := range now.Spec.EphemeralContainers {
		for _, m := range e.VolumeMounts {
			if spec.Reserved(m.Name) {
				c.bad("spec.ephemeralContainers["+e.Name+"].volumeMounts", m.Name, "is a volume reserved for the sidecar",
					"the pod's own volumes", "remove the mount")
			} else if st := readStatus(now.Annotations); st.Mode == Privileged && slices.Contains(st.Volumes, m.Name) {
				c.bad("spec.ephemeralContainers["+e.Name+"].volumeMounts", m.Name,
					"would be a directory of the node, because in privileged mode a volume needs a subPath",
					"volumes that are not Remora's", "remove the mount, and use kubectl exec")
			}
		}
	}
	return c.problems
}
