// Package reader reads the objects on which the rules decide, for the controller and the kubectl plugin.
package reader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	kruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/claims"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/webhook/spec"
)

// NewClient returns a client for the built-in Kubernetes kinds and Remora's kinds.
func NewClient(cfg *rest.Config) (client.Client, error) {
	kinds := kruntime.NewScheme()
	if err := errors.Join(scheme.AddToScheme(kinds), v1alpha1.AddToScheme(kinds), snapv1.AddToScheme(kinds),
		groupv1.AddToScheme(kinds)); err != nil {
		return nil, err
	}
	return client.New(cfg, client.Options{Scheme: kinds})
}

// Read returns a State with the cluster's volumes, nodes and pods, but without health reports.
// namespace is the namespace in which Remora is installed.
func Read(ctx context.Context, from client.Reader, namespace string, pods ...client.ListOption) (*rules.State, error) {
	var volumes v1alpha1.VolumeObjectList
	if err := from.List(ctx, &volumes); err != nil {
		return nil, err
	}
	return ReadAround(ctx, Sorted(volumes.Items), from, namespace, pods...)
}

// ReadAround is Read for Volumes that are already listed. Pods must be listed after Volumes, because
// an owner that is missing from the pod list is considered deleted.
func ReadAround(ctx context.Context, volumes []*v1alpha1.VolumeObject, from client.Reader, namespace string,
	pods ...client.ListOption,
) (*rules.State, error) {
	var (
		nodes    corev1.NodeList
		all      corev1.PodList
		contacts corev1.ConfigMapList
	)
	if err := cmp.Or(from.List(ctx, &nodes), from.List(ctx, &all, pods...),
		from.List(ctx, &contacts, client.InNamespace(namespace), client.HasLabels{health.LabelContact})); err != nil {
		return nil, err
	}
	s := &rules.State{Now: time.Now(), Contacts: Sorted(contacts.Items), Nodes: map[string]rules.Node{}}
	s.Volumes = slices.DeleteFunc(volumes, func(o *v1alpha1.VolumeObject) bool {
		if volume.Proposed(o) {
			s.Proposals = append(s.Proposals, o)
		}
		return volume.Proposed(o)
	})
	for _, n := range Sorted(nodes.Items) {
		s.Nodes[n.Name] = rules.Node{Object: n}
	}
	for _, pod := range Sorted(all.Items) {
		switch phase := pod.Status.Phase; {
		case pod.Namespace == namespace:
			s.OwnPods = append(s.OwnPods, pod)
		case pod.Annotations[spec.KeyStatus] != "" && phase != corev1.PodSucceeded && phase != corev1.PodFailed:
			s.Pods = append(s.Pods, pod)
		case claims.MayLackSidecar(pod):
			s.Uninjected = append(s.Uninjected, pod)
		}
	}
	s.BuildIndex()
	return s, nil
}

// Sorted returns pointers to the items of a list, sorted by namespace and name.
func Sorted[T any, P interface {
	*T
	metav1.Object
}](items []T) []P {
	all := make([]P, len(items))
	for i := range items {
		all[i] = &items[i]
	}
	slices.SortFunc(all, ByName)
	return all
}

// ByName orders objects by namespace and name.
func ByName[P metav1.Object](a, b P) int {
	if c := strings.Compare(a.GetNamespace(), b.GetNamespace()); c != 0 {
		return c
	}
	return strings.Compare(a.GetName(), b.GetName())
}

// ReadClasses sets the Classes and Buckets of a State, or leaves them alone after an error. It reads
// unstructured objects, because a class's sizes may be numbers or strings.
func ReadClasses(ctx context.Context, from client.Reader, into *rules.State) error {
	list, classes, buckets := ClassList(), map[string]v1alpha1.VolumeClassSpec{}, map[string]rules.ClassBucket{}
	err := from.List(ctx, list)
	for i := range list.Items {
		class, invalid := PolicyOf(&list.Items[i])
		name := list.Items[i].GetName()
		classes[name], buckets[name], err = class, rules.BucketOf(&list.Items[i]), errors.Join(err, invalid)
	}
	if err == nil {
		into.Classes, into.Buckets = classes, buckets
	}
	return err
}

// PolicyOf returns the part of a class that the rules use. Its bucket is the one in use.
func PolicyOf(item *unstructured.Unstructured) (class v1alpha1.VolumeClassSpec, err error) {
	fields, _ := item.Object["spec"].(map[string]any)
	err = kruntime.DefaultUnstructuredConverter.FromUnstructured(fields, &class.ClusterPolicy)
	class.Bucket = rules.BucketOf(item).InUse()
	// A value of the wrong type is left out. The webhook refuses the pods of such a class.
	class.EvictAfter, _ = fields["evictAfter"].(string)
	sealing, _ := fields["sealing"].(string)
	class.Sealing = v1alpha1.Sealing(sealing)
	class.Ship, _ = fields["ship"].(string)
	if standby, set := fields["standby"].(map[string]any); set {
		class.Standby = &v1alpha1.StandbyPolicy{}
		class.Standby.Warm, _ = standby["warm"].(bool)
		class.Standby.Lease, _ = standby["lease"].(string)
	}
	if size, set := fields["evictAbove"]; set {
		class.EvictAbove = fmt.Sprint(size)
	}
	var policy v1alpha1.SnapshotPolicy
	if snapshots, _ := fields["snapshots"].(map[string]any); kruntime.DefaultUnstructuredConverter.FromUnstructured(snapshots, &policy) == nil {
		class.Snapshots = policy
	}
	return class, err
}

// ClassList returns an empty list of VolumeClasses.
func ClassList() *unstructured.UnstructuredList {
	list := &unstructured.UnstructuredList{}
	list.SetAPIVersion(v1alpha1.APIVersion)
	list.SetKind(v1alpha1.KindVolumeClass + "List")
	return list
}
