package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	kruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/claims"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// Read returns a State with the cluster's volumes, nodes and pods, but without health reports.
// namespace is the namespace in which Remora is installed.
func Read(ctx context.Context, from client.Reader, namespace string, pods ...client.ListOption) (*rules.State, error) {
	var volumes v1alpha1.VolumeObjectList
	if err := from.List(ctx, &volumes); err != nil {
		return nil, err
	}
	return readAround(ctx, sorted(volumes.Items), from, namespace, pods...)
}

// readAround is Read for Volumes that are already listed. Pods must be listed after Volumes, because
// an owner that is missing from the pod list is considered deleted.
func readAround(ctx context.Context, volumes []*v1alpha1.VolumeObject, from client.Reader, namespace string,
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
	s := &rules.State{Now: time.Now(), Contacts: sorted(contacts.Items), Nodes: map[string]rules.Node{}}
	s.Volumes = slices.DeleteFunc(volumes, func(o *v1alpha1.VolumeObject) bool {
		if volume.Proposed(o) {
			s.Proposals = append(s.Proposals, o)
		}
		return volume.Proposed(o)
	})
	for _, n := range sorted(nodes.Items) {
		s.Nodes[n.Name] = rules.Node{Object: n}
	}
	for _, pod := range sorted(all.Items) {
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

// sorted returns pointers to the items of a list, sorted by namespace and name.
func sorted[T any, P interface {
	*T
	metav1.Object
}](items []T) []P {
	all := make([]P, len(items))
	for i := range items {
		all[i] = &items[i]
	}
	slices.SortFunc(all, byName)
	return all
}

func byName[P metav1.Object](a, b P) int {
	if c := strings.Compare(a.GetNamespace(), b.GetNamespace()); c != 0 {
		return c
	}
	return strings.Compare(a.GetName(), b.GetName())
}

// observe returns the complete State on which the rules decide.
func (c *controller) observe(ctx context.Context, cached client.Reader, volumes *volumeList, r reporter,
	workloads map[types.UID]time.Time, classes map[string]decodedClass,
) (*rules.State, error) {
	s, err := readAround(ctx, volumes.all(), cached, c.cfg.Namespace, client.HasLabels{labelRead})
	if err != nil {
		return nil, err
	}
	var (
		leases     coordinationv1.LeaseList
		budgets    policyv1.PodDisruptionBudgetList
		tombstones corev1.ConfigMapList
		keys       corev1.SecretList
	)
	if err := cmp.Or(cached.List(ctx, &leases), cached.List(ctx, &budgets), cached.List(ctx, &keys, client.InNamespace(v1alpha1.KeysNamespace)),
		cached.List(ctx, &tombstones, client.InNamespace(v1alpha1.KeysNamespace), client.HasLabels{volume.LabelTombstone})); err != nil {
		return nil, err
	}
	s.Tombstones, s.KeptKeys, s.Budgets = sorted(tombstones.Items), map[string]bool{}, map[string]*policyv1.PodDisruptionBudget{}
	c.parseTombstones(s)
	s.Classes = make(map[string]v1alpha1.VolumeClassSpec, len(classes))
	s.Buckets = make(map[string]rules.ClassBucket, len(classes))
	for name, class := range classes {
		s.Classes[name], s.Buckets[name] = class.policy, class.bucket
	}
	for _, key := range keys.Items {
		s.KeptKeys[strings.TrimPrefix(key.Name, volume.KeySecret(""))] = true
	}
	for _, budget := range sorted(budgets.Items) {
		s.Budgets[budget.Name] = budget
	}
	for _, lease := range leases.Items {
		if n, known := s.Nodes[lease.Name]; known && lease.Spec.RenewTime != nil {
			n.Renewed = lease.Spec.RenewTime.Time
			s.Nodes[lease.Name] = n
		}
	}
	if i := slices.IndexFunc(s.OwnPods, func(pod *corev1.Pod) bool { return pod.Name == c.cfg.Pod }); i >= 0 {
		s.Self = s.OwnPods[i]
	}
	s.AtPodLimit = func(node string) bool { return atPodLimit(ctx, cached, s.Nodes[node].Object) }
	r.attach(ctx, s)
	c.findOrphans(ctx, s, workloads)
	s.GrantKey, s.Slots = c.identity.GrantKey, c.slots.resolve(ctx, s.Pods)
	s.Uninstalling, err = c.uninstalling(ctx, s)
	return s, err
}

// ReadClasses sets the Classes and Buckets of a State, or leaves them alone after an error. It reads
// unstructured objects, because a class's sizes may be numbers or strings.
func ReadClasses(ctx context.Context, from client.Reader, into *rules.State) error {
	list, classes, buckets := classList(), map[string]v1alpha1.VolumeClassSpec{}, map[string]rules.ClassBucket{}
	err := from.List(ctx, list)
	for i := range list.Items {
		class, invalid := policyOf(&list.Items[i])
		name := list.Items[i].GetName()
		classes[name], buckets[name], err = class, rules.BucketOf(&list.Items[i]), errors.Join(err, invalid)
	}
	if err == nil {
		into.Classes, into.Buckets = classes, buckets
	}
	return err
}

// policyOf returns the part of a class that the rules use. Its bucket is the one in use.
func policyOf(item *unstructured.Unstructured) (class v1alpha1.VolumeClassSpec, err error) {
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

// decodedClass is a VolumeClass as packages rules and claims use it.
type decodedClass struct {
	policy   v1alpha1.VolumeClassSpec
	bucket   rules.ClassBucket
	settings spec.Class
	valid    bool // settings can be used
}

// observeClasses returns all VolumeClasses by name.
func (c *controller) observeClasses(ctx context.Context, cached client.Reader) (map[string]decodedClass, error) {
	list, classes := classList(), map[string]decodedClass{}
	err := cached.List(ctx, list)
	c.classes.nextPass()
	for i := range list.Items {
		item := &list.Items[i]
		class, invalid := c.classes.get(item, func() (decodedClass, error) {
			policy, errPolicy := policyOf(item)
			data, err := item.MarshalJSON()
			settings, problems := webhook.ParseClass(data)
			settings.Bucket = policy.Bucket
			return decodedClass{policy, rules.BucketOf(item), settings, len(problems) == 0}, errors.Join(errPolicy, err)
		})
		classes[item.GetName()], err = class, errors.Join(err, invalid)
	}
	return classes, err
}

// parseTombstones fills in s.Parsed.
func (c *controller) parseTombstones(s *rules.State) {
	c.tombstones.nextPass()
	s.Parsed = make(map[*corev1.ConfigMap]volume.Tombstone, len(s.Tombstones))
	for _, m := range s.Tombstones {
		t, err := c.tombstones.get(m, func() (volume.Tombstone, error) { return volume.ParseTombstone(m) })
		if err == nil { // package rules reports the error
			s.Parsed[m] = t
		}
	}
}

func classList() *unstructured.UnstructuredList {
	list := &unstructured.UnstructuredList{}
	list.SetAPIVersion(v1alpha1.APIVersion)
	list.SetKind(v1alpha1.KindVolumeClass + "List")
	return list
}

// metadata reads the metadata of any object directly from the API server.
func (c *controller) metadata(ctx context.Context, apiVersion, kind, namespace, name string) (metav1.Object, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	o := &metav1.PartialObjectMetadata{TypeMeta: metav1.TypeMeta{APIVersion: apiVersion, Kind: kind}}
	return o, c.live.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, o)
}

// uninstalling reports whether the Volume CRD is being deleted. It queries the API server directly,
// after the Volumes were read, because a cache might show the Volumes' deletion before the CRD's.
func (c *controller) uninstalling(ctx context.Context, s *rules.State) (bool, error) {
	// Check less often for a deleted Volume that is waiting for its pod, which can take weeks.
	matters := func(o *v1alpha1.VolumeObject) bool {
		return o.DeletionTimestamp != nil && volume.Protected(o) &&
			(!s.InUse(o) || time.Since(c.uninstallCheckedAt) > lookupEvery)
	}
	if !slices.ContainsFunc(s.Volumes, matters) {
		return false, nil
	}
	c.uninstallCheckedAt = time.Now()
	definition, err := c.metadata(ctx, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
		v1alpha1.VolumeResource+"."+v1alpha1.Group)
	return definition.GetDeletionTimestamp() != nil, err
}

const lookupEvery = 30 * time.Second

// findOrphans periodically checks whether the workload still exists, for volumes that have no pod
// and whose reclaim policy is Delete.
func (c *controller) findOrphans(ctx context.Context, s *rules.State, looked map[types.UID]time.Time) {
	versions := map[string]string{"Pod": "v1", "StatefulSet": "apps/v1", "Deployment": "apps/v1", "DaemonSet": "apps/v1",
		"Job": "batch/v1", "CronJob": "batch/v1"}
	maps.DeleteFunc(looked, func(_ types.UID, at time.Time) bool { return time.Since(at) > lookupEvery })
	s.Orphans = map[types.UID]bool{}
	for _, o := range s.Volumes {
		kind, name, _ := strings.Cut(o.Status.Workload, "/")
		if s.Reclaim(o) != v1alpha1.ReclaimDelete || versions[kind] == "" || !looked[o.UID].IsZero() ||
			s.InUse(o) || len(s.Orphans) >= workers {
			continue
		}
		looked[o.UID] = s.Now
		if _, err := c.metadata(ctx, versions[kind], kind, o.Namespace, name); client.IgnoreNotFound(err) == nil {
			s.Orphans[o.UID] = err != nil
		}
	}
}
