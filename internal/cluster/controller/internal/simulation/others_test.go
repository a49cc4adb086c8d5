package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	resolvefrom "github.com/remora-storage/remora/tiering/resolve"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// others holds the snapshots of other namespaces with the same names as the cluster's.
type others struct {
	elsewhere []storedElsewhere
	// earlier holds the names of the groups that a namespace had before it was recreated.
	earlier   map[string]bool
	undeleted map[string]bool // the IDs of the volumes that have existed since
	granted   map[string]bool // the namespaces that have been allowed to inherit
}

// storedElsewhere is a group of another cluster.
type storedElsewhere struct {
	in    *tenantBucket
	group inventory.Group
}

// storeInOtherCluster has a drill, or an unrelated cluster, store a snapshot with the same namespace, volume
// name and schedule as one of this cluster. This cluster has its key, as it would with the recovery key.
func (w *world) storeInOtherCluster() bool {
	s, _ := w.pickStoredWhere(func(s *v1alpha1.Snapshot) bool { return s.Labels[v1alpha1.LabelSchedule] != "" })
	if s == nil {
		s, _ = w.pickStoredSnapshot()
	}
	if s == nil || len(s.Status.Volumes) == 0 || len(w.others.elsewhere) >= 3 {
		return false
	}
	b, _ := w.findGroup(s.Namespace, s.Status.Class, s.Name)
	o := volume.NewObject(s.Namespace, s.Status.Volumes[0].Name, s.Status.Class, gibibyte, 1)
	o.Status.ID = w.newName("other")
	key := fmt.Appendf(nil, "%32s", o.ID())
	secret := &corev1.Secret{ObjectMeta: named(v1alpha1.KeysNamespace, volume.KeySecret(o.ID()))}
	secret.Labels = map[string]string{volume.LabelKeyNamespace: o.Namespace}
	must(w.keyService.client().Write(w.ctx, secret, key))
	w.create(secret)
	w.promises.noteUse(o.ID(), o.Spec.Class)

	in := &inventory.Client{Bucket: b.direct, Tenant: b.namespace, Class: o.Spec.Class,
		Owner: inventory.Owner{Cluster: "other", NamespaceUID: "other"},
		Key: func(_ context.Context, v inventory.Volume, _ [][]byte) ([]byte, error) {
			return w.storedKey(string(v.ID))
		}}
	to := &catalogue.Client{Bucket: b.direct, Volume: pack.Volume(o.ID()), Keys: sealKeys(key, b.namespace), Now: time.Now}
	g := inventory.Group{Name: w.newName("theirs"), Schedule: s.Labels[v1alpha1.LabelSchedule], Time: time.Now(),
		Members: []inventory.Member{{Volume: o.Name, ID: to.Volume, Number: 1, Time: time.Now()}}}
	must(w.upload(o, to, &frozenState{epoch: 1, name: g.Name, size: gibibyte, time: g.Time}))
	must(in.Register(w.ctx, inventory.Volume{Name: o.Name, ID: to.Volume, KeyID: to.Keys.ID()}, w.admin.recoveryKey))
	must(in.Add(w.ctx, g))
	w.others.elsewhere, w.changed = append(w.others.elsewhere, storedElsewhere{b, g}), true

	original := b.inventory().Volume(pack.Volume(s.Status.Volumes[0].ID))
	if found, err := resolvefrom.From(w.ctx, in, o.Name, spec.From{}); err == nil && original.Name == o.Name {
		w.violate("the latest state is never a drill's", fmt.Errorf("%s@latest is volume %s", o.Name, found.Volume()))
	}
	for end := time.Now().Add(150 * time.Second); g.Schedule != "" && time.Now().Before(end); w.sleep(5 * time.Second) {
		w.turn() // two runs of the schedule would age the group out
	}
	return true
}

// recreateNamespace deletes the objects of a namespace. If they disappear soon, it gives the name to a new one.
func (w *world) recreateNamespace() bool {
	const name = "shop"
	if w.others.earlier != nil || w.faults.backup != nil || len(where(w.api.objects, func(s *v1alpha1.Snapshot) bool { return s.Namespace == name })) == 0 {
		return false
	}
	w.others.earlier, w.others.undeleted = map[string]bool{}, map[string]bool{}
	for range 20 {
		for pv := range each[*corev1.PersistentVolume](w.api.objects) {
			w.promises.noteRetention(pv)
		}
		left := removeIn[*appsv1.StatefulSet](w, name) + removeIn[*v1alpha1.SnapshotSchedule](w, name) +
			removeIn[*corev1.PersistentVolumeClaim](w, name) + removeIn[*snapv1.VolumeSnapshot](w, name)
		for o := range each[*v1alpha1.VolumeObject](w.api.objects) {
			if o.Namespace != name {
				continue
			}
			if left++; w.leftToUsers(o) {
				w.promises.discarded[o.ID()] = true
				w.remove(o)
			}
		}
		unfinished := func(s *v1alpha1.Snapshot) bool {
			return s.Status.Phase != v1alpha1.SnapshotStored && s.Status.Phase != v1alpha1.SnapshotFailed ||
				s.Annotations[v1alpha1.AnnotationDeleteData] != ""
		}
		if left+len(where(w.api.objects, unfinished)) == 0 {
			w.replaceNamespace(name)
			break
		}
		w.turn()
		w.sleep(5 * time.Second)
	}
	return true
}

func removeIn[T client.Object](w *world, namespace string) (found int) {
	removeAll(w, func(o T) bool {
		if o.GetNamespace() == namespace {
			found++
		}
		return o.GetNamespace() == namespace
	})
	return found
}

func (w *world) replaceNamespace(name string) {
	w.count("outcome: a namespace is recreated")
	removeIn[*v1alpha1.Snapshot](w, name)
	for _, b := range w.buckets {
		for _, g := range b.inventory().Groups {
			w.others.earlier[g.Name] = w.others.earlier[g.Name] || b.namespace == name && !inventory.Managed(g.Name)
		}
	}
	old := find[*corev1.Namespace](w.api.objects, "", name)
	w.remove(old)
	next := &corev1.Namespace{Name: name, Labels: old.Labels, Annotations: map[string]string{}}
	for _, key := range []string{v1alpha1.AnnotationCloneTo, v1alpha1.AnnotationHandOverTo} {
		next.Annotations[key] = old.Annotations[key]
	}
	w.create(next)
	w.restartController(time.Second) // Kubernetes takes longer to delete a namespace than a watch may stall
	if class := pick[*v1alpha1.VolumeClass](w, nil); class != nil {
		w.createWorkload(name, "", class.Name, 1)
	}
}

// grantInheritance lets a recreated namespace have the snapshots of its predecessor.
func (w *world) grantInheritance() bool {
	namespace := find[*corev1.Namespace](w.api.objects, "", "shop")
	if len(w.others.earlier) == 0 || volume.Inherits(namespace) {
		return false
	}
	w.others.granted = map[string]bool{namespace.Name: true}
	edit(w, namespace, func(n *corev1.Namespace) {
		metav1.SetMetaDataAnnotation(&n.ObjectMeta, v1alpha1.AnnotationInheritSnapshots, "true")
	})
	return true
}

// checkOthers checks that the cluster neither deletes nor shows the snapshots of others.
func (w *world) checkOthers() error {
	theirs := map[string]bool{}
	for o := range each[*v1alpha1.VolumeObject](w.api.objects) {
		if len(w.others.earlier) > 0 {
			w.others.undeleted[o.ID()] = true
		}
	}
	for _, s := range w.others.elsewhere {
		theirs[s.group.Name] = true
		if g := s.in.inventory().Group(s.group.Name); (g == nil || g.Deleting) && !w.promises.discarded[s.group.Name] {
			return fmt.Errorf("the group %s of another cluster was deleted", s.group.Name)
		}
	}
	for s := range each[*v1alpha1.Snapshot](w.api.objects) {
		undeleted := slices.ContainsFunc(s.Status.Volumes, func(v v1alpha1.SnapshotVolume) bool { return w.others.undeleted[v.ID] })
		if (theirs[s.Name] || w.others.earlier[s.Name] && !undeleted) && !w.others.granted[s.Namespace] {
			return fmt.Errorf("namespace %s shows the Snapshot %s of another one", s.Namespace, s.Name)
		}
	}
	return nil
}

// checkRequestedRestores checks that the source of a claim stays until the claim is restored.
func (w *world) checkRequestedRestores() error {
	for _, r := range w.promises.restores {
		claim := w.claim(r.of.Namespace, r.claim)
		if claim == nil || deleting(claim) || w.faults.backup != nil {
			continue
		}
		pending := claim.Spec.VolumeName == ""
		for o := range each[*v1alpha1.VolumeObject](w.api.objects) {
			pending = pending || o.Spec.Claim == r.claim && o.Status.Phase == v1alpha1.VolumePending && !deleting(o)
		}
		if !pending {
			r.claim = ""
		} else if _, g := w.findGroup(r.of.Namespace, r.of.Status.Class, r.of.Name); g == nil {
			return errors.New("claim " + r.claim + " has lost its source " + r.of.Name)
		}
	}
	return nil
}

// requestedRestore is a claim that names a Snapshot.
type requestedRestore struct {
	claim string
	of    *v1alpha1.Snapshot
}

// noteRestore promises a restore, unless a deletion that was already under way removes its source.
func (w *world) noteRestore(claim string, of *v1alpha1.Snapshot) {
	w.after(10*time.Second, func() {
		if _, g := w.findGroup(of.Namespace, of.Status.Class, of.Name); g != nil {
			w.promises.restores = append(w.promises.restores, &requestedRestore{claim, of})
		}
	})
}
