package controller

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/reader"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// observe returns the complete State on which the rules decide.
func (c *controller) observe(ctx context.Context, cached client.Reader, volumes *volumeList, r reporter,
	workloads map[types.UID]time.Time, classes map[string]decodedClass,
) (*rules.State, error) {
	s, err := reader.ReadAround(ctx, volumes.all(), cached, c.cfg.Namespace, client.HasLabels{labelRead})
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
	s.Tombstones, s.KeptKeys, s.Budgets = reader.Sorted(tombstones.Items), map[string]bool{}, map[string]*policyv1.PodDisruptionBudget{}
	c.parseTombstones(s)
	s.Classes = make(map[string]v1alpha1.VolumeClassSpec, len(classes))
	s.Buckets = make(map[string]rules.ClassBucket, len(classes))
	for name, class := range classes {
		s.Classes[name], s.Buckets[name] = class.policy, class.bucket
	}
	for _, key := range keys.Items {
		s.KeptKeys[strings.TrimPrefix(key.Name, volume.KeySecret(""))] = true
	}
	for _, budget := range reader.Sorted(budgets.Items) {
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

// decodedClass is a VolumeClass as packages rules and claims use it.
type decodedClass struct {
	policy   v1alpha1.VolumeClassSpec
	bucket   rules.ClassBucket
	settings spec.Class
	valid    bool // settings can be used
}

// observeClasses returns all VolumeClasses by name.
func (c *controller) observeClasses(ctx context.Context, cached client.Reader) (map[string]decodedClass, error) {
	list, classes := reader.ClassList(), map[string]decodedClass{}
	err := cached.List(ctx, list)
	c.classes.nextPass()
	for i := range list.Items {
		item := &list.Items[i]
		class, invalid := c.classes.get(item, func() (decodedClass, error) {
			policy, errPolicy := reader.PolicyOf(item)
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

// metadata reads the metadata of any object directly from the API server.
func (c *controller) metadata(ctx context.Context, apiVersion, kind, namespace, name string) (metav1.Object, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	o := &metav1.PartialObjectMetadata{APIVersion: apiVersion, Kind: kind}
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
