package admission

import (
	"maps"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook/spec"
)

// replacing returns the annotations of a volume that replaces a claim, with a size if one is given.
func replacing(size ...string) map[string]string {
	all := map[string]string{"remora.dev/volumes": "data", "data.remora.dev/replaces": "claim"}
	if len(size) > 0 {
		all["data.remora.dev/size"] = size[0]
	}
	return all
}

func naming(claim string) []corev1.Volume {
	return []corev1.Volume{{Name: "data",
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim}}}
}

func claimDeployment(ns, name, claim string) *appsv1.Deployment {
	d := deployment(ns, name)
	d.Spec.Template.Annotations, d.Spec.Template.Spec.Volumes = replacing("1Gi"), naming(claim)
	return d
}

func claimPod(ns, name, claim string) *corev1.Pod {
	p := annotated(ns, name, replacing("1Gi"))
	p.Spec.Volumes = naming(claim)
	return p
}

func (k *k8s) merge(t *testing.T, o client.Object, patch string, options ...client.PatchOption) error {
	return k.client.Patch(t.Context(), o, client.RawPatch(types.MergePatchType, []byte(patch)), options...)
}

// servedVolume creates a Volume of 1Gi as the node plugin leaves it, and waits until the webhook's
// cache has it.
func (k *k8s) servedVolume(t *testing.T, ns, name, workload string, annotations map[string]string) *v1alpha1.VolumeObject {
	o := &v1alpha1.VolumeObject{Spec: v1alpha1.VolumeObjectSpec{Class: "default", Size: 1 << 30}}
	o.Namespace, o.Name, o.Annotations = ns, "data-"+name, maps.Clone(annotations)
	o.Status = v1alpha1.VolumeObjectStatus{Phase: v1alpha1.VolumeReady, KeyID: "key", AssignedDisk: "disk-0",
		Members: []v1alpha1.Member{{Replica: "0123456789abcdef", Node: "n1", Disk: "disk-0", Role: "voter"}}}
	o.Status.Workload = workload
	require.NoError(t, k.client.Create(t.Context(), o))
	k.pinned(t, func() *corev1.Pod { return annotated(ns, name, nil) }, "n1")
	return o
}

func TestOneClaimHasOneUser(t *testing.T) {
	k := realCluster(t)
	ns := k.namespace(t)
	try := func(o client.Object) error { return k.client.Create(t.Context(), o, client.DryRunAll) }
	one := map[string]string{spec.AnnotationReplacesClaim: "one"}
	k.servedVolume(t, ns, "init-0", "Job/init", one) // the Job itself has been deleted
	const taken = `claim "one" is already replaced by Volume data-init-0 of Job/init`
	require.ErrorContains(t, try(claimPod(ns, "main", "one")), taken)
	require.ErrorContains(t, try(claimDeployment(ns, "web", "one")), taken)
	require.NoError(t, try(claimDeployment(ns, "web", "two")))
	require.NoError(t, try(claimDeployment(k.namespace(t), "web", "one")))
	require.NoError(t, try(annotated(ns, "main", nil)), "following the advice for a separate volume succeeds")

	k.servedVolume(t, ns, "web-0", "Deployment/web", one)
	web := claimDeployment(ns, "web", "one")
	require.NoError(t, k.client.Create(t.Context(), web), "a workload whose Volume already exists is accepted")

	web.Spec.Template.Spec.Volumes = naming("two")
	require.ErrorContains(t, k.client.Update(t.Context(), web.DeepCopy()), "--overwrite remora.dev/replaces-claim=two")
	o := &v1alpha1.VolumeObject{}
	o.Namespace, o.Name = ns, "data-web-0"
	require.NoError(t, k.merge(t, o, `{"metadata":{"annotations":{"remora.dev/replaces-claim":"two"}}}`))
	eventually(t, func() error { return k.client.Update(t.Context(), web.DeepCopy()) })

	// Claims from a StatefulSet's template conflict with other users, whichever comes first.
	k.servedVolume(t, ns, "db-0", "StatefulSet/db", nil)
	require.ErrorContains(t, try(claimPod(ns, "backup", "data-db-0")), "Volume data-db-0 of StatefulSet/db")
	k.servedVolume(t, ns, "seed", "Pod/seed", map[string]string{spec.AnnotationReplacesClaim: "data-db-1"})
	set := withClaim(ns, "db")
	set.Spec.Template.Annotations = replacing("3Gi")
	require.NoError(t, k.client.Create(t.Context(), set))
	member := func(name string) *corev1.Pod {
		p := annotated(ns, name, set.Spec.Template.Annotations)
		p.Spec, p.OwnerReferences = set.Spec.Template.Spec, owned(set, "apps/v1", "StatefulSet")
		return p
	}
	require.ErrorContains(t, try(member("db-1")), "Volume data-seed of Pod/seed")
	require.NoError(t, try(member("db-0")))
	require.NoError(t, try(member("db-2")))
}

func TestClaimFieldsAtCreationAndUpdate(t *testing.T) {
	k := realCluster(t)
	ns := k.namespace(t)
	manifest := func(name string, mode corev1.PersistentVolumeAccessMode) *appsv1.StatefulSet {
		set := withClaim(ns, name)
		set.Spec.Template.Annotations, set.Spec.VolumeClaimTemplates[0].Spec.AccessModes[0] = replacing(), mode
		return set
	}
	const refusal = `spec.volumeClaimTemplates[data].spec.accessModes: "ReadWriteMany"`
	require.ErrorContains(t, k.client.Create(t.Context(), manifest("new", corev1.ReadWriteMany)), refusal)
	set := manifest("new", corev1.ReadWriteOnce)
	require.NoError(t, k.client.Create(t.Context(), set))
	require.ErrorContains(t, k.client.Update(t.Context(), manifest("new", corev1.ReadWriteMany)), refusal)
	require.ErrorContains(t, k.merge(t, set, `{"spec":{"persistentVolumeClaimRetentionPolicy":{"whenScaled":"Delete"}}}`), "whenScaled")

	// Simulate a StatefulSet stored by an earlier release: it has no template, no label, and a
	// retention policy that the release ignored.
	stored := manifest("old", "")
	stored.Spec.VolumeClaimTemplates, stored.Spec.Template.Annotations = nil, replacing("3Gi")
	stored.Spec.Template.Spec.Volumes = []corev1.Volume{{Name: "data"}}
	policy := &appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy{WhenScaled: "Delete"}
	stored.Spec.PersistentVolumeClaimRetentionPolicy = policy
	stored.Labels = map[string]string{"remora.dev/revision": "other"} // bypasses this webhook
	require.NoError(t, k.client.Create(t.Context(), stored))
	require.NoError(t, k.merge(t, stored, `{"metadata":{"labels":null}}`))
	k.warned.take()
	require.NoError(t, k.merge(t, stored, `{"spec":{"replicas":3}}`))
	require.Contains(t, k.warned.take(), "whenScaled")
	for _, replicas := range []int32{4, 5} {
		applied := manifest("old", corev1.ReadWriteMany)
		applied.Spec.Replicas, applied.Spec.PersistentVolumeClaimRetentionPolicy = &replicas, policy
		require.NoError(t, k.client.Update(t.Context(), applied))
		require.Contains(t, k.warned.take(), refusal)
	}
	require.NoError(t, k.client.Delete(t.Context(), stored))

	claim := manifest("", corev1.ReadWriteMany).Spec.VolumeClaimTemplates[0]
	claim.Namespace = ns
	require.NoError(t, k.client.Create(t.Context(), &claim))
	require.ErrorContains(t, k.client.Create(t.Context(), claimPod(ns, "p", "data")), "PersistentVolumeClaim/data.spec.accessModes")
	require.ErrorContains(t, k.client.Create(t.Context(), claimDeployment(ns, "d", "data")), "PersistentVolumeClaim/data.spec.accessModes")
}

func TestEphemeralVolumeIsRefusedUnlessItRanBefore(t *testing.T) {
	k := realCluster(t)
	ns := k.namespace(t)
	pod := func(name string) *corev1.Pod {
		p := annotated(ns, name, replacing())
		p.Spec.Volumes = []corev1.Volume{{Name: "data", Ephemeral: &corev1.EphemeralVolumeSource{
			VolumeClaimTemplate: &corev1.PersistentVolumeClaimTemplate{Spec: withClaim(ns, "").Spec.VolumeClaimTemplates[0].Spec}}}}
		return p
	}
	const refusal = "spec.volumes[data].ephemeral: must be deleted with its pod"
	require.ErrorContains(t, k.client.Create(t.Context(), pod("p")), refusal)
	d := deployment(ns, "d")
	d.Spec.Template.Annotations, d.Spec.Template.Spec = replacing(), pod("").Spec
	require.ErrorContains(t, k.client.Create(t.Context(), d), refusal)

	k.servedVolume(t, ns, "p", "Pod/p", nil)
	k.warned.take()
	require.NoError(t, k.client.Create(t.Context(), pod("p")))
	require.Contains(t, k.warned.take(), refusal)
	scaledUp := pod("old-7")
	scaledUp.OwnerReferences = owned(&corev1.Pod{Name: "old", UID: "1"}, "apps/v1", "StatefulSet")
	require.NoError(t, k.client.Create(t.Context(), scaledUp))
}

// TestSizeFollowsTheTemplate sends what kubectl apply and Helm send: the template, but not the
// annotation that the webhook has added.
func TestSizeFollowsTheTemplate(t *testing.T) {
	k := realCluster(t)
	ns := k.namespace(t)
	apply := func(set *appsv1.StatefulSet, size string) (string, error) {
		err := k.merge(t, set, `{"spec":{"volumeClaimTemplates":[{"metadata":{"name":"data"},`+
			`"spec":{"accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"`+size+`"}}}}]}}`)
		return set.Spec.Template.Annotations["data.remora.dev/size"], err
	}
	derived, explicit := withClaim(ns, "db"), withClaim(ns, "explicit")
	derived.Spec.Template.Annotations, explicit.Spec.Template.Annotations = replacing(), replacing("3Gi")
	for set, want := range map[*appsv1.StatefulSet]string{derived: "5Gi", explicit: "3Gi"} {
		require.NoError(t, k.client.Create(t.Context(), set))
		size, err := apply(set, "5Gi")
		require.NoError(t, err)
		require.Equal(t, want, size)
	}
	require.Contains(t, k.warned.take(), "is overridden by data.remora.dev/size")

	k.servedVolume(t, ns, "db-0", "StatefulSet/db", nil)
	_, err := apply(derived, "512Mi")
	require.ErrorContains(t, err, "a volume cannot shrink; allowed: 1Gi or more")
	_, err = apply(derived, "1Gi")
	require.NoError(t, err, "no Volume has grown yet")
}

func TestUpdatesThatWouldBeIgnoredAreRefused(t *testing.T) {
	k := realCluster(t)
	ns := k.namespace(t)
	class := func(name string, fields map[string]any) client.Object {
		u := newClass()
		u.SetName(name)
		u.Object["spec"] = fields
		require.NoError(t, k.client.Create(t.Context(), u))
		t.Cleanup(func() { _ = k.client.Delete(background(), u) })
		return u
	}
	bounded := class("bounded", map[string]any{"maxSize": "2Gi", "defaultSize": "1Gi"})
	unsealed := class("unsealed", map[string]any{"sealing": "off"})
	o := k.servedVolume(t, ns, "p", "", map[string]string{spec.AnnotationReplacesClaim: "data"})
	t.Cleanup(func() { require.NoError(t, k.client.Delete(background(), o)) }) // it would keep its class
	require.NoError(t, k.merge(t, o, `{"spec":{"class":"bounded"}}`))
	eventually(t, func() error {
		return wantError(k.merge(t, bounded, `{"spec":{"sealing":"off"}}`, client.DryRunAll), "spec.sealing")
	})
	claim := withClaim(ns, "").Spec.VolumeClaimTemplates[0]
	claim.Namespace, claim.Spec.Resources.Requests["storage"] = ns, resource.MustParse("1Gi")
	require.NoError(t, k.client.Create(t.Context(), &claim))

	for _, c := range []struct {
		object                 client.Object
		spec, refusal, warning string
	}{
		{o, `"size":2147483648`, "", ""},
		{o, `"size":2147483649`, "exceeds the maximum of class bounded", ""},
		{o, `"size":1`, "cannot shrink", ""},
		{o, `"sise":2147483648`, "spec.sise: is not a field of a Volume", ""},
		{o, `"class":"none"`, "is not a usable VolumeClass", ""},
		{o, `"class":"unsealed"`, "differs in sealing", ""},
		{o, `"class":"replicated"`, "", "spec.class: changes snapshots, reclaim"},
		{o, `"reclaim":"Delete"`, "would never apply", ""},
		{o, `"keepFor":"1h","replicas":3`, "", ""},
		{bounded, `"engine":"local"`, "spec.engine: is fixed", ""},
		{bounded, `"maxSize":"512Mi","defaultSize":null`, "spec.maxSize", ""},
		{bounded, `"defaultSize":"512Mi"`, "", "spec.defaultSize"},
		{bounded, `"replicas":5`, "", "apply to new volumes only"},
		{bounded, `"trace":{"default":"off"}`, "", "running pods keep the old settings"},
		{bounded, `"maxSize":"4Gi","reclaim":"Delete"`, "", ""},
		{unsealed, `"sealing":"on"`, "", ""},
		{&claim, `"resources":{"requests":{"storage":"2Gi"}}`, "grow the Volume first", ""},
		{&claim, `"volumeAttributesClassName":"gold"`, "would not reach Volume data-p", ""},
	} {
		k.warned.take()
		err := k.merge(t, c.object.DeepCopyObject().(client.Object), `{"spec":{`+c.spec+`}}`, client.DryRunAll)
		if c.refusal != "" {
			require.ErrorContains(t, err, c.refusal, c.spec)
			continue
		}
		require.NoError(t, err, c.spec)
		warned := k.warned.take()
		require.Contains(t, warned, c.warning, c.spec)
		require.Equal(t, c.warning == "", warned == "", "%s: %s", c.spec, warned)
	}
}
