package webhook

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/webhook/spec"
)

// Verify looks at a pod at the end of its admission, when no webhook can change it any more, and says what is not as the injector
// made it: other webhooks take restartPolicy away, change containers that are not theirs, or put theirs first. What the API server
// and a service mesh may add to a sidecar (environment, mounts, limits) is no problem.
func Verify(t corev1.PodTemplateSpec, s spec.Spec, m Mode, cfg Config) []spec.Problem {
	problems := Check(t, nil, s, m)
	v := verifier{checker: checker{pod: &t.Spec, spec: s, mode: m}}
	if len(s.Served()) > 0 {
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

// sidecar compares the container with the one that the injector makes.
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
		// An older webhook, beside this one in an upgrade, does not set these.
		if e.Name == spec.TracePolicyVariable || e.Name == spec.FSGroupPolicyVariable {
			continue
		}
		if !slices.ContainsFunc(have.Env, func(h corev1.EnvVar) bool { return h.Name == e.Name && sameSource(h, e) }) {
			v.changed(key+".env", e.Name, "was changed", "as the injector wrote it")
		}
	}
	for _, h := range have.Env { // where spans go is for the administrator to decide, not for whoever makes another webhook add to containers
		if strings.HasPrefix(h.Name, "OTEL_EXPORTER_") && !slices.ContainsFunc(want.Env, func(e corev1.EnvVar) bool { return h.Name == e.Name }) {
			v.changed(key+".env", h.Name, "was added",
				"only injected variables, which the administrator sets with --otlp-endpoint and --otlp-variable")
		}
	}
	for _, w := range want.VolumeMounts {
		if !slices.ContainsFunc(have.VolumeMounts, func(h corev1.VolumeMount) bool { return sameMount(h, w) }) {
			v.changed(key+".volumeMounts", w.Name, "was changed", w.MountPath)
		}
	}
	v.securityContext(key, have.SecurityContext, want.SecurityContext)
}

// postStart is the hook that holds the next container back.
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

// sameQuestion compares what probes ask. A webhook of 0.1.0 that runs beside this one during an upgrade makes kubelet ask the port.
func sameProbe(have, want *corev1.Probe) bool {
	if have == nil || want == nil {
		return have == want
	}
	if get := have.HTTPGet; get != nil {
		return get.Path == "/readyz" && get.Port.IntValue() == Port && get.Host == ""
	}
	return reflect.DeepEqual(have.Exec, want.Exec)
}

// sameSource compares what a variable is set to; the API server adds the version of a field reference.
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

// rights compares what the sidecar may do. Fields of which the injector says nothing are free, but for capabilities.
func (v *verifier) securityContext(key string, have, want *corev1.SecurityContext) {
	if have == nil || want == nil {
		if have != nil || want != nil {
			v.changed(key+".securityContext", "", "was changed", "as the injector wrote it")
		}
		return
	}
	differs := func(h, w any) bool { return !reflect.ValueOf(w).IsNil() && !reflect.DeepEqual(h, w) }
	added := have.Capabilities != nil && len(have.Capabilities.Add) > 0
	for name, bad := range map[string]bool{
		"privileged":               differs(have.Privileged, want.Privileged),
		"runAsUser":                differs(have.RunAsUser, want.RunAsUser),
		"runAsGroup":               differs(have.RunAsGroup, want.RunAsGroup),
		"runAsNonRoot":             differs(have.RunAsNonRoot, want.RunAsNonRoot),
		"readOnlyRootFilesystem":   differs(have.ReadOnlyRootFilesystem, want.ReadOnlyRootFilesystem),
		"allowPrivilegeEscalation": differs(have.AllowPrivilegeEscalation, want.AllowPrivilegeEscalation),
		"capabilities":             added || differs(have.Capabilities, want.Capabilities),
		"seccompProfile":           differs(have.SeccompProfile, want.SeccompProfile),
	} {
		if bad {
			v.changed(key+".securityContext", name, "was changed", "as the injector wrote it")
		}
	}
}

// order refuses an init container that would wait for a volume before the sidecar serves it.
func (v *verifier) order() {
	for _, c := range v.pod.InitContainers {
		if c.Name == ContainerName {
			return
		}
		for _, m := range c.VolumeMounts {
			if _, ours := v.spec.Find(m.Name); ours {
				v.bad("spec.initContainers["+c.Name+"]", m.Name,
					"is mounted by an init container that runs before the sidecar and would wait for the volume forever",
					"the remora container before the containers that use its volumes", otherWebhook)
			}
		}
	}
}

// podVolumes compares the pod's volumes with those of the injection.
func (v *verifier) podVolumes(cfg Config) {
	var want []corev1.Volume
	if len(v.spec.Served()) > 0 {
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

// VerifyPlain looks at a pod that asks Remora for nothing, or opted out: it may not have what only the injector gives.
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

// VerifyUpdate looks at a change of a running pod: its sidecar's image may become one that the administrator allows, and ephemeral
// containers may use the pod's volumes, but not the sidecar's own.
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
			}
		}
	}
	return c.problems
}
