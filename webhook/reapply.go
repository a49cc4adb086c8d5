package webhook

import (
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/remora-storage/remora/webhook/spec"
)

// KeepInjection returns the updated spec of an injected pod, with the injection restored wherever the update
// only repeats the author's values. Applying a pod's manifest again does that, and the API server would reject it
// as a change of immutable fields. Real changes are left for the API server to judge.
func KeepInjection(old corev1.PodTemplateSpec, updated corev1.PodSpec) corev1.PodSpec {
	undo := func(p corev1.PodSpec) corev1.PodSpec {
		t := corev1.PodTemplateSpec{ObjectMeta: old.ObjectMeta, Spec: p}
		return Patch(t, spec.Spec{}, readStatus(old.Annotations).Mode, Config{}, Live{}).Spec
	}
	authored, out := undo(old.Spec), *updated.DeepCopy()
	if equality.Semantic.DeepEqual(undo(updated).Affinity, authored.Affinity) {
		out.Affinity = old.Spec.Affinity
	}
	keepItems(out.Volumes, authored.Volumes, old.Spec.Volumes, func(v corev1.Volume) string { return v.Name })
	authoredMounts, injectedMounts := mountsByContainer(&authored), mountsByContainer(&old.Spec)
	for name, mounts := range mountsByContainer(&out) {
		keepItems(mounts, authoredMounts[name], injectedMounts[name], func(m corev1.VolumeMount) string { return m.MountPath })
	}
	return out
}

func mountsByContainer(p *corev1.PodSpec) map[string][]corev1.VolumeMount {
	mounts := map[string][]corev1.VolumeMount{}
	eachContainer(p, func(_ string, c *container) { mounts[c.Name] = c.VolumeMounts })
	return mounts
}

// keepItems replaces each updated item that repeats the authored one with the injected one. An apply either
// replaces an item, or merges its fields into the stored item.
func keepItems[T any](updated, authored, injected []T, key func(T) string) {
	for i, item := range updated {
		same := func(other T) bool { return key(other) == key(item) }
		a, j := slices.IndexFunc(authored, same), slices.IndexFunc(injected, same)
		if a < 0 || j < 0 {
			continue
		}
		merged := injected[j]
		overlay(reflect.ValueOf(&merged).Elem(), reflect.ValueOf(authored[a]))
		if equality.Semantic.DeepEqual(item, authored[a]) || equality.Semantic.DeepEqual(item, merged) {
			updated[i] = injected[j]
		}
	}
}

// overlay copies the fields that are set in from, including those of embedded structs.
func overlay(into, from reflect.Value) {
	for field, value := range from.Fields() {
		if field.Anonymous {
			overlay(into.FieldByIndex(field.Index), value)
		} else if !value.IsZero() {
			into.FieldByIndex(field.Index).Set(value)
		}
	}
}
