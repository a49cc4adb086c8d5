package spec

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/apipath"
)

// Reader decodes the JSON at a path of the API server into a value. found is false if the path does
// not exist.
type Reader interface {
	Read(ctx context.Context, path string, into any) (found bool, err error)
}

// Owners determines a pod's Slot, and therefore its volumes, from the pod's owner references. A
// replacement pod must find its predecessor's volumes, so the slot is derived from the topmost
// owner, which outlives the pods and intermediate owners such as ReplicaSets.
type Owners struct{ API Reader }

// ErrOwnerGone indicates that the controller that created the pod does not exist or no longer
// exists.
var ErrOwnerGone = errors.New("the pod's owner does not exist")

// owner identifies a controller object by API version, kind and name.
type owner struct{ apiVersion, kind, name string }

func (o owner) String() string { return o.kind + "/" + o.name }

// is reports whether the owner has the given "group/Kind", in any version.
func (o owner) is(kind string) bool {
	group, _, grouped := strings.Cut(o.apiVersion, "/")
	if !grouped {
		group = ""
	}
	return group+"/"+o.kind == kind
}

// path returns the API server path with the given segments below the owner's API version. The error is
// a Problem, because Kubernetes does not validate owner references.
func (o owner) path(segments ...string) (string, error) {
	path, err := apipath.Join(o.apiVersion, segments...)
	if err != nil {
		return "", Problem{Key: "metadata.ownerReferences", Value: o.apiVersion + " " + o.String(), HasValue: true,
			What:    "is " + apipath.ErrInvalid.Error(),
			Allowed: "the API version, kind and name of an object in the pod's namespace",
			Fix:     "correct or remove the owner reference"}
	}
	return path, nil
}

// object holds the fields that are read from a controller object.
type object struct {
	Metadata metav1.ObjectMeta `json:"metadata"`
	Spec     struct {
		Replicas    *int `json:"replicas"`
		Parallelism *int `json:"parallelism"`
	} `json:"spec"`
}

// controller returns the object's own controller. ok is false if it has none.
func (o object) controller() (up owner, ok bool) {
	ref := metav1.GetControllerOf(&o.Metadata)
	if ref == nil {
		return owner{}, false
	}
	return owner{ref.APIVersion, ref.Kind, ref.Name}, true
}

// Slot returns the slot of a pod that has the given volumes. The error is a Problem if pods of this
// kind have no stable identity. Otherwise it is ErrOwnerGone or an error from the Reader.
func (o Owners) Slot(ctx context.Context, pod *corev1.Pod, volumes []string) (Slot, error) {
	named := Slot{Workload: pod.Name, Name: pod.Name}
	if revision := pod.Labels["serving.knative.dev/revision"]; revision != "" {
		return Slot{}, Problem{Key: "metadata.labels[serving.knative.dev/revision]", Value: revision, HasValue: true,
			What: "belongs to a Knative Service, which starts a new revision before the old one has stopped, " +
				"so the new revision would get empty volumes",
			Allowed: supportedPods, Fix: unsupportedOwnerFix}
	}
	by, ok, err := controllerOf(pod)
	if !ok || err != nil {
		return named, err
	}
	switch {
	case by.is("apps/StatefulSet"):
		return Slot{Workload: by.name, Name: pod.Name}, nil
	case by.is("apps/DaemonSet"), by.kind == "DaemonSet" && Generated(pod):
		if pod.Spec.NodeName == "" {
			return Slot{}, nil
		}
		return Slot{Workload: by.name, Name: by.name + "-" + pod.Spec.NodeName}, nil
	case by.is("apps/ReplicaSet"):
		hash := pod.Labels["pod-template-hash"]
		if base, ok := strings.CutSuffix(by.name, "-"+hash); ok && hash != "" && base != "" {
			// The ReplicaSet belongs to a Deployment, whose name can be derived without an API
			// request.
			return Slot{Workload: base, scaledBy: by}, nil
		}
		return o.revision(ctx, pod.Namespace, by, volumes)
	case by.is("/ReplicationController"):
		return o.revision(ctx, pod.Namespace, by, nil)
	case by.is("batch/Job"):
		return o.job(ctx, pod, by)
	case !Generated(pod):
		return named, nil // an operator that gives its pods stable names
	}
	if _, known, err := o.scale(ctx, pod.Namespace, by); err != nil {
		return Slot{}, err
	} else if !known {
		return Slot{}, Problem{Key: "metadata.ownerReferences", Value: by.String(), HasValue: true,
			What: "gives each pod a new name and has no scale subresource, " +
				"so a replacement pod would get empty volumes instead of its predecessor's volumes",
			Allowed: supportedPods, Fix: unsupportedOwnerFix}
	}
	return Slot{Workload: by.name, scaledBy: by}, nil
}

const (
	supportedPods = "pods of StatefulSets, Deployments, ReplicaSets, DaemonSets, Jobs and CronJobs, " +
		"pods of controllers with a scale subresource, and pods with stable names"
	unsupportedOwnerFix = `use one of these workload types, or opt the pod out with the annotation ` + KeyInject + `: "false"`
)

// controllerOf returns the owner that recreates the pod. ok is false if there is none.
func controllerOf(pod *corev1.Pod) (by owner, ok bool, err error) {
	if ref := metav1.GetControllerOf(pod); ref != nil {
		return owner{ref.APIVersion, ref.Kind, ref.Name}, true, nil
	}
	refs := pod.OwnerReferences
	if len(refs) == 0 || !Generated(pod) {
		return owner{}, false, nil
	}
	if len(refs) > 1 {
		names := make([]string, len(refs))
		for i, r := range refs {
			names[i] = r.Kind + "/" + r.Name
		}
		return owner{}, false, Problem{Key: "metadata.ownerReferences", Value: strings.Join(names, ", "), HasValue: true,
			What: "lists several owners but no controller, and the pod's name is generated, " +
				"so Remora cannot determine which workload's volumes the pod should use",
			Allowed: "one owner with controller: true",
			Fix:     "set controller: true on the owner that creates the pods, or give the pods stable names"}
	}
	// Some operators do not mark their only owner reference as the controller.
	return owner{refs[0].APIVersion, refs[0].Kind, refs[0].Name}, true, nil
}

// job returns the slot of a Job's pod. All runs of a CronJob share the same slots.
func (o Owners) job(ctx context.Context, pod *corev1.Pod, by owner) (Slot, error) {
	s := Slot{Workload: by.name, scaledBy: by}
	var job object
	if err := o.get(ctx, pod.Namespace, by, &job); err != nil {
		return s, err
	}
	if up, ok := job.controller(); ok && up.is("batch/CronJob") {
		s.Workload = up.name
	}
	if index, err := strconv.Atoi(pod.Annotations["batch.kubernetes.io/job-completion-index"]); err == nil && index >= 0 {
		s.Name = s.Workload + "-" + strconv.Itoa(index)
	}
	return s, nil
}

// revision returns the slot of a pod created by a ReplicaSet or ReplicationController. Such an
// owner is often one revision of another workload, such as an Argo Rollout, and the next revision
// has a different name.
func (o Owners) revision(ctx context.Context, namespace string, by owner, volumes []string) (Slot, error) {
	s := Slot{Workload: by.name, scaledBy: by}
	var set object
	if err := o.get(ctx, namespace, by, &set); err != nil {
		return s, err
	}
	up, ok := set.controller()
	if !ok {
		return s, nil
	}
	s.Workload = up.name
	if len(volumes) == 0 {
		return s, nil
	}
	var all struct {
		Items []v1alpha1.VolumeObject `json:"items"`
	}
	if _, err := o.API.Read(ctx, "/apis/"+v1alpha1.APIVersion+"/namespaces/"+namespace+"/"+v1alpha1.VolumeResource, &all); err != nil {
		return s, err
	}
	names := make([]string, len(all.Items))
	for i := range all.Items {
		names[i] = all.Items[i].Name
	}
	base, err := baseOf(up.name, by.name, volumes, names)
	s.Workload = base
	return s, err
}

// baseOf returns the slot name prefix for a workload whose current revision is set. Remora 0.1.0
// named Volumes after the revision. Pods of the current and later revisions keep using such
// Volumes, as long as the choice is unambiguous.
func baseOf(workload, set string, volumes, objects []string) (string, error) {
	var found, examples []string
	for _, object := range objects {
		for _, v := range volumes {
			end, ok := strings.CutPrefix(object, v+"-")
			base, _, dashed := strings.CutLast(end, "-")
			if !ok || !dashed {
				continue
			}
			if _, numbered := (Slot{Workload: base}).Index(v, object); !numbered {
				continue
			}
			hash, ok := strings.CutPrefix(base, workload+"-")
			if ours := base == workload || base == set || ok && len(hash) > randomLength && isRandom(hash); ours && !slices.Contains(found, base) {
				found, examples = append(found, base), append(examples, object)
			}
		}
	}
	switch {
	case slices.Contains(found, set):
		return set, nil
	case slices.Contains(found, workload), len(found) == 0:
		return workload, nil
	case len(found) == 1:
		return found[0], nil
	}
	slices.Sort(examples)
	return "", Problem{Key: "metadata.ownerReferences", Value: set, HasValue: true,
		What: "is a new revision of " + workload + ", but several earlier revisions left volumes (" +
			strings.Join(examples, ", ") + "), and Remora cannot determine which of them the pods should use",
		Allowed: "volumes of one revision",
		Fix: "delete the Volumes of the other revisions, which also deletes their data: " +
			"kubectl delete volumes.remora.dev NAME"}
}

// Replicas returns the desired number of pods with numbered slots in the workload. Extra pods
// during a rollout wait for a free slot.
func (o Owners) Replicas(ctx context.Context, namespace string, s Slot) (int, error) {
	by := s.scaledBy
	revision := by.is("apps/ReplicaSet") || by.is("/ReplicationController")
	if !revision && !by.is("batch/Job") {
		n, _, err := o.scale(ctx, namespace, by)
		return n, err
	}
	var ownedObject object
	if err := o.get(ctx, namespace, by, &ownedObject); err != nil {
		return 1, err
	}
	own := count(cmp.Or(ownedObject.Spec.Replicas, ownedObject.Spec.Parallelism))
	up, ok := ownedObject.controller()
	if !ok || !revision {
		return own, nil
	}
	if up.is("apps/Deployment") {
		var d object
		err := o.get(ctx, namespace, up, &d)
		return count(d.Spec.Replicas), err
	}
	if n, known, err := o.scale(ctx, namespace, up); err != nil || known {
		return n, err
	}
	// The revision's own count never exceeds the workload's, so no new volume is created while an
	// existing one is free.
	return own, nil
}

func count(n *int) int {
	if n == nil {
		return 1
	}
	return *n
}

// get reads a controller object of a built-in Kubernetes kind.
func (o Owners) get(ctx context.Context, namespace string, by owner, into *object) error {
	return o.read(ctx, namespace, by, into, strings.ToLower(by.kind)+"s", by.name)
}

// read reads a controller object, or its subresource, at the given segments below the namespace.
func (o Owners) read(ctx context.Context, namespace string, by owner, into *object, segments ...string) error {
	path, err := by.path(append([]string{"namespaces", namespace}, segments...)...)
	if err != nil {
		return err
	}
	found, err := o.API.Read(ctx, path, into)
	if err == nil && !found {
		err = fmt.Errorf("get %s %s/%s: %w", by.kind, namespace, by.name, ErrOwnerGone)
	}
	return err
}

// scale reads the desired pod count of any controller from its scale subresource. Permission to
// read that subresource for all kinds reveals nothing else about the objects.
func (o Owners) scale(ctx context.Context, namespace string, by owner) (n int, known bool, err error) {
	if _, err := by.path(by.name); err != nil {
		return 1, false, err
	}
	discovery, _ := by.path() // a prefix of the path that was just validated
	var served metav1.APIResourceList
	if _, err := o.API.Read(ctx, discovery, &served); err != nil {
		return 1, false, err
	}
	plural := ""
	for _, r := range served.APIResources {
		if r.Kind == by.kind && !strings.Contains(r.Name, "/") {
			plural = r.Name
		}
	}
	if plural == "" || !slices.ContainsFunc(served.APIResources, func(r metav1.APIResource) bool { return r.Name == plural+"/scale" }) {
		return 1, false, nil
	}
	var scale object
	err = o.read(ctx, namespace, by, &scale, plural, by.name, "scale")
	return count(scale.Spec.Replicas), true, err
}
