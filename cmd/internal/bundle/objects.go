package bundle

import (
	"context"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/pvc"
)

// object is a Kubernetes object as decoded JSON.
type object = unstructured.Unstructured

// kind is a kind of object in a bundle.
type kind struct {
	apiVersion, name string
	scope            scope
	// keep removes the fields that may be sensitive, and reports whether the object belongs in the
	// bundle. Nil keeps every object.
	keep func(*object) bool
}

// scope tells where a bundle of one namespace lists a kind.
type scope int

const (
	cluster scope = iota // the kind has no namespace
	tenant               // in that namespace
	both                 // also in Remora's namespace
)

// selection is the result of reading the objects.
type selection struct {
	pods []*corev1.Pod
	kept map[types.UID]bool
	ours map[types.UID]bool // Remora's own pods and workloads
}

// kinds returns the kinds in the order in which they must be read.
func (s *selection) kinds() []kind {
	const storage, snapshots, admission = "storage.k8s.io/v1", "snapshot.storage.k8s.io/v1", "admissionregistration.k8s.io/v1"
	remora := v1alpha1.Group + "/v1alpha1"
	return []kind{
		{remora, "Volume", tenant, nil}, {remora, "VolumeClass", cluster, nil},
		{remora, "Snapshot", tenant, nil}, {remora, "SnapshotSchedule", tenant, nil},
		{"v1", "Node", cluster, keepNode}, {"v1", "Namespace", cluster, nil},
		{"v1", "ResourceQuota", tenant, nil}, {"v1", "LimitRange", tenant, nil},
		{"v1", "PersistentVolumeClaim", tenant, nil}, {"v1", "PersistentVolume", cluster, keepPersistentVolume},
		{storage, "StorageClass", cluster, keepStorageClass},
		{storage, "CSIDriver", cluster, nil}, {storage, "CSINode", cluster, nil},
		{snapshots, "VolumeSnapshot", tenant, keepVolumeSnapshot}, {"networking.k8s.io/v1", "NetworkPolicy", tenant, nil},
		{admission, "MutatingWebhookConfiguration", cluster, keepWebhooks},
		{admission, "ValidatingWebhookConfiguration", cluster, keepWebhooks},
		{"apps/v1", "DaemonSet", both, keepWorkload}, {"apps/v1", "Deployment", both, keepWorkload},
		{"v1", "Pod", both, s.keepPod}, {"v1", "Event", both, s.keepEvent},
	}
}

// readObjects returns the selected objects by their kind in lower case, and the selected pods.
func (b *bundle) readObjects(ctx context.Context) (map[string][]map[string]any, []*corev1.Pod) {
	s := &selection{kept: map[types.UID]bool{}, ours: map[types.UID]bool{}}
	all := map[string][]map[string]any{}
	for _, k := range s.kinds() {
		name := strings.ToLower(k.name)
		visit := func(o *object) {
			own := isComponent(o.GetLabels()) || k.name == "Event" && s.ours[involved(o)]
			if of := tenantOf(k, o); b.Namespace != "" && of != "" && of != b.Namespace && (!own || of != b.System) {
				return
			}
			if k.keep == nil || k.keep(o) {
				all[name] = append(all[name], o.Object)
				s.kept[o.GetUID()], s.ours[o.GetUID()], b.names[o.GetName()] = true, own, true
			}
		}
		for _, namespace := range b.namespaces(k) {
			err := b.list(ctx, k, namespace, visit)
			if err != nil && !(meta.IsNoMatchError(err) && k.name == "VolumeSnapshot") { // its CRD is optional
				b.miss("objects/"+name, err)
			}
		}
	}
	for _, pod := range s.pods {
		for _, v := range pod.Spec.Volumes {
			b.names[v.Name] = true
		}
		for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
			b.names[c.Name], b.names[c.Image] = true, true
		}
	}
	return all, s.pods
}

// namespaces returns the namespaces in which to list a kind. The user may have no access to others.
func (b *bundle) namespaces(k kind) []string {
	switch {
	case b.Namespace == "" || k.scope == cluster:
		return []string{""}
	case k.scope == both:
		return slices.Compact([]string{b.Namespace, b.System})
	}
	return []string{b.Namespace}
}

// tenantOf returns the namespace that an object is about, or "".
func tenantOf(k kind, o *object) string {
	switch k.name {
	case "Namespace":
		return o.GetName()
	case "PersistentVolume":
		return field(o, "spec", "claimRef", "namespace")
	}
	return o.GetNamespace()
}

func (b *bundle) list(ctx context.Context, k kind, namespace string, visit func(*object)) error {
	for next := ""; ; {
		var page unstructured.UnstructuredList
		page.SetAPIVersion(k.apiVersion)
		page.SetKind(k.name + "List")
		if err := b.Objects.List(ctx, &page, client.InNamespace(namespace), client.Limit(500), client.Continue(next)); err != nil {
			return err
		}
		for i := range page.Items {
			visit(&page.Items[i])
		}
		if next = page.GetContinue(); next == "" {
			return nil
		}
	}
}

func field(o *object, path ...string) string {
	text, _, _ := unstructured.NestedString(o.Object, path...) // another type counts as absent
	return text
}

// only redacts the fields of a JSON object, except the named ones.
func only(value any, names ...string) {
	fields, _ := value.(map[string]any)
	for name := range fields {
		if !slices.Contains(names, name) {
			fields[name] = redacted
		}
	}
}

func keepNode(o *object) bool {
	unstructured.RemoveNestedField(o.Object, "status", "images")
	return true
}

// keepPersistentVolume redacts the sources of other drivers, which can contain paths and passwords.
func keepPersistentVolume(o *object) bool {
	if driver := field(o, "spec", "csi", "driver"); driver != pvc.Driver {
		only(o.Object["spec"], "accessModes", "capacity", "claimRef", "csi", "nodeAffinity", "persistentVolumeReclaimPolicy",
			"storageClassName", "volumeMode")
		csi, _, _ := unstructured.NestedFieldNoCopy(o.Object, "spec", "csi")
		only(csi, "driver", "fsType")
		only(o.Object["status"], "phase")
	}
	return true
}

func keepStorageClass(o *object) bool {
	if field(o, "provisioner") != pvc.Driver {
		only(o.Object["parameters"])
		delete(o.Object, "mountOptions")
	}
	return true
}

// keepVolumeSnapshot redacts errors, which may come from another driver. Those of Remora are in its
// Snapshots.
func keepVolumeSnapshot(o *object) bool {
	failure, _, _ := unstructured.NestedFieldNoCopy(o.Object, "status", "error")
	only(failure, "time")
	return true
}

// keepWebhooks keeps the webhooks of other programs too, because they can change sidecars.
func keepWebhooks(o *object) bool {
	webhooks, _ := o.Object["webhooks"].([]any)
	for _, w := range webhooks {
		only(w, "name", "rules", "failurePolicy", "namespaceSelector", "objectSelector", "reinvocationPolicy", "timeoutSeconds")
	}
	return true
}

// keepWorkload keeps the rollout status of Remora's components. Their pods show the rest.
func keepWorkload(o *object) bool {
	only(o.Object["spec"], "replicas", "strategy", "updateStrategy")
	return isComponent(o.GetLabels())
}

func (s *selection) keepPod(o *object) bool {
	var pod corev1.Pod
	if runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &pod) != nil || !concernsRemora(&pod) {
		return false
	}
	safe := safePod(&pod)
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(safe)
	o.Object, s.pods = fields, append(s.pods, safe)
	return err == nil
}

func involved(event *object) types.UID { return types.UID(field(event, "involvedObject", "uid")) }

// keepEvent keeps Remora's events, and the others about selected objects. The messages of the latter can
// quote an application's command or the output of its probe, so only some are kept.
func (s *selection) keepEvent(o *object) bool {
	if strings.HasPrefix(field(o, "source", "component"), componentPrefix) || s.ours[involved(o)] {
		return true
	}
	harmless := strings.Fields("Scheduled FailedScheduling Preempted Pulling Pulled Created Started Killing BackOff Evicted " +
		"TaintManagerEviction NodeNotReady NodeReady Rebooted WaitForFirstConsumer WaitForPodScheduled ExternalProvisioning " +
		"ExternalExpanding FailedBinding ClaimLost ClaimMisbound")
	if !slices.Contains(harmless, field(o, "reason")) {
		o.Object["message"] = redacted
	}
	return s.kept[involved(o)]
}
