package diagnosis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/claims"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/waiting"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// ReadWaiting lists the objects that package waiting needs beyond a State, and links that State. system is
// Remora's namespace, and unready is waiting.Objects.Unready.
func ReadWaiting(ctx context.Context, from client.Reader, s *rules.State, system string, unready []*corev1.Pod) (*waiting.Objects, error) {
	o := &waiting.Objects{State: &claims.State{State: s, OwnNamespace: system}, Unready: unready}
	for _, read := range []func(context.Context, client.Reader, *waiting.Objects) error{
		readClaims, readStorageClasses, readVolumeClasses, readSnapshots, readWarnings, readReconnections,
		readMissingPods,
	} {
		if err := read(ctx, from, o); err != nil {
			return nil, err
		}
	}
	if len(o.Unready) > 0 {
		o.CSINodes, o.Keys = readCSINodes(ctx, from), readKeyNames(ctx, from, system)
	}
	o.Link()
	return o, nil
}

func readClaims(ctx context.Context, from client.Reader, o *waiting.Objects) error {
	var (
		all        corev1.PersistentVolumeClaimList
		pvs        corev1.PersistentVolumeList
		namespaces corev1.NamespaceList
	)
	err := errors.Join(from.List(ctx, &all), from.List(ctx, &pvs), from.List(ctx, &namespaces))
	o.Claims = Pointers(all.Items)
	o.PVs = slices.DeleteFunc(Pointers(pvs.Items), func(pv *corev1.PersistentVolume) bool { return !pvc.Ours(pv) })
	o.Namespaces = map[string]*corev1.Namespace{}
	for _, namespace := range Pointers(namespaces.Items) {
		o.Namespaces[namespace.Name] = namespace
	}
	return err
}

func readStorageClasses(ctx context.Context, from client.Reader, o *waiting.Objects) error {
	var classes storagev1.StorageClassList
	var attributes storagev1.VolumeAttributesClassList
	err := errors.Join(from.List(ctx, &classes), from.List(ctx, &attributes))
	o.OtherStorageClasses = map[string]bool{}
	for _, class := range Pointers(classes.Items) {
		if class.Provisioner == pvc.Driver {
			o.StorageClasses = append(o.StorageClasses, class)
		} else {
			o.OtherStorageClasses[class.Name] = true
		}
	}
	o.AttributesClasses = map[string]*storagev1.VolumeAttributesClass{}
	for _, class := range Pointers(attributes.Items) {
		o.AttributesClasses[class.Name] = class
	}
	return err
}

func readVolumeClasses(ctx context.Context, from client.Reader, o *waiting.Objects) error {
	var list unstructured.UnstructuredList
	list.SetAPIVersion(v1alpha1.APIVersion)
	list.SetKind(v1alpha1.KindVolumeClass + "List")
	if err := from.List(ctx, &list); err != nil {
		return err
	}
	o.VolumeClasses, o.InvalidClasses = spec.BuiltIn(), map[string]error{}
	hasDefault := false
	for _, item := range Pointers(list.Items) {
		name := item.GetName()
		data, err := item.MarshalJSON()
		if err != nil {
			return fmt.Errorf("encode VolumeClass %s: %w", name, err)
		}
		if class, problems := webhook.ParseClass(data); len(problems) == 0 {
			o.VolumeClasses[name] = class
		} else {
			o.InvalidClasses[name] = problems[0]
			delete(o.VolumeClasses, name)
		}
		hasDefault = hasDefault || name == spec.DefaultClass
	}
	o.DefaultClass = webhook.UnnamedClass(webhook.Node, &corev1.PodSpec{}, hasDefault)
	return nil
}

func readSnapshots(ctx context.Context, from client.Reader, o *waiting.Objects) error {
	var snapshots v1alpha1.List[v1alpha1.Snapshot]
	var contents snapv1.VolumeSnapshotContentList
	var tombstones corev1.ConfigMapList
	err := errors.Join(from.List(ctx, &snapshots), from.List(ctx, &contents),
		from.List(ctx, &tombstones, client.InNamespace(v1alpha1.KeysNamespace), client.HasLabels{volume.LabelTombstone}))
	o.Snapshots, o.Contents, o.Tombstones = Pointers(snapshots.Items), Pointers(contents.Items), Pointers(tombstones.Items)
	return err
}

func readWarnings(ctx context.Context, from client.Reader, o *waiting.Objects) error {
	var events corev1.EventList
	err := from.List(ctx, &events, client.MatchingFields{"type": corev1.EventTypeWarning})
	o.Warnings = Pointers(events.Items)
	return err
}

// readReconnections lists the events that end a controller's isolation, unless none was isolated.
func readReconnections(ctx context.Context, from client.Reader, o *waiting.Objects) error {
	if !slices.ContainsFunc(o.Warnings, func(e *corev1.Event) bool { return e.Reason == rules.ReasonIsolated }) {
		return nil
	}
	var events corev1.EventList
	err := from.List(ctx, &events, client.InNamespace(o.OwnNamespace),
		client.MatchingFields{"reason": rules.ReasonReconnected})
	o.Reconnections = Pointers(events.Items)
	return err
}

// readMissingPods lists the workloads, unless no event shows that a pod was rejected.
func readMissingPods(ctx context.Context, from client.Reader, o *waiting.Objects) error {
	if !slices.ContainsFunc(o.Warnings, waiting.Rejected) {
		return nil
	}
	var (
		statefulSets appsv1.StatefulSetList
		replicaSets  appsv1.ReplicaSetList
		daemonSets   appsv1.DaemonSetList
		jobs         batchv1.JobList
	)
	err := errors.Join(from.List(ctx, &statefulSets), from.List(ctx, &replicaSets),
		from.List(ctx, &daemonSets), from.List(ctx, &jobs))
	one := new(int32(1))
	o.MissingPods = map[types.UID]int32{}
	for _, w := range statefulSets.Items {
		o.MissingPods[w.UID] = *cmp.Or(w.Spec.Replicas, one) - w.Status.Replicas
	}
	for _, w := range replicaSets.Items {
		o.MissingPods[w.UID] = *cmp.Or(w.Spec.Replicas, one) - w.Status.Replicas
	}
	for _, w := range daemonSets.Items {
		o.MissingPods[w.UID] = w.Status.DesiredNumberScheduled - w.Status.CurrentNumberScheduled
	}
	for _, w := range jobs.Items {
		// Each condition of a Job means that it is suspended, ending or over.
		holds := func(c batchv1.JobCondition) bool { return c.Status == corev1.ConditionTrue }
		if !slices.ContainsFunc(w.Status.Conditions, holds) && w.Status.Active == 0 {
			o.MissingPods[w.UID] = 1
		}
	}
	return err
}

// readCSINodes returns nil if the user may not list them.
func readCSINodes(ctx context.Context, from client.Reader) map[string]*storagev1.CSINode {
	var list storagev1.CSINodeList
	if from.List(ctx, &list) != nil {
		return nil
	}
	all := map[string]*storagev1.CSINode{}
	for _, node := range Pointers(list.Items) {
		all[node.Name] = node
	}
	return all
}

// readKeyNames returns the names of the key Secrets, or nil if the user may not list them. It never
// requests their content.
func readKeyNames(ctx context.Context, from client.Reader, system string) map[string]bool {
	names := map[string]bool{}
	for _, namespace := range []string{system, v1alpha1.KeysNamespace} {
		list := metav1.PartialObjectMetadataList{APIVersion: "v1", Kind: "SecretList"}
		if from.List(ctx, &list, client.InNamespace(namespace), client.HasLabels{volume.LabelKeyNamespace}) != nil {
			return nil
		}
		for _, secret := range list.Items {
			names[secret.Name] = true
		}
	}
	return names
}

// Pointers returns a pointer to each item of a list.
func Pointers[T any](items []T) []*T {
	all := make([]*T, len(items))
	for i := range items {
		all[i] = &items[i]
	}
	return all
}

// ReadClaims adds the claims and the classes to a State.
func ReadClaims(ctx context.Context, from client.Reader, s *rules.State) (*claims.State, error) {
	o := &waiting.Objects{State: &claims.State{State: s, OwnNamespace: s.System()}}
	if err := cmp.Or(readClaims(ctx, from, o), readVolumeClasses(ctx, from, o)); err != nil {
		return nil, err
	}
	o.Link()
	return o.State, nil
}
