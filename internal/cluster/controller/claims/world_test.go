package claims

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/internal/budget"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// world simulates an API server and Kubernetes' binding of claims. Its controller stops after each
// write, so every step is decided from the objects alone.
type world struct {
	State
	t      *testing.T
	uids   int
	events map[string]string // the last message for each reason
}

func newWorld(t *testing.T) *world {
	shop := &corev1.Namespace{UID: "shop", Labels: map[string]string{"remora.dev/injection": "enabled"}}
	return &world{t: t, State: State{
		State:      &rules.State{Now: time.Unix(1e9, 0), Budgets: map[string]*policyv1.PodDisruptionBudget{}},
		Namespaces: map[string]*corev1.Namespace{"shop": shop}, VolumeClasses: spec.BuiltIn(), DefaultClass: spec.ReplicatedClass,
		StorageClasses: []*storagev1.StorageClass{{Name: "remora", Provisioner: pvc.Driver}}}}
}

func (w *world) created(o metav1.Object) {
	w.uids++
	o.SetUID(types.UID(fmt.Sprint("uid", w.uids)))
	o.SetCreationTimestamp(metav1.NewTime(w.Now))
}

func storage(size string) corev1.ResourceList {
	return corev1.ResourceList{corev1.ResourceStorage: resource.MustParse(size)}
}

// addClaim creates a claim of 1Gi that is due for provisioning.
func (w *world) addClaim(name string) *corev1.PersistentVolumeClaim {
	c := &corev1.PersistentVolumeClaim{
		Namespace: "shop", Name: name, Annotations: map[string]string{annotationProvisioner: pvc.Driver},
		Spec: corev1.PersistentVolumeClaimSpec{StorageClassName: new("remora"), Resources: corev1.VolumeResourceRequirements{Requests: storage("1Gi")},
			AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}}}
	w.created(c)
	w.Claims = append(w.Claims, c)
	return c
}

// newBoundWorld has one bound claim, "data", whose volume has been used.
func newBoundWorld(t *testing.T) *world {
	w := newWorld(t)
	w.addClaim("data")
	w.settle()
	w.Volumes[0].Status.Phase = v1alpha1.VolumeReady
	return w
}

// settle makes one write at a time until none is left, and returns the writes.
func (w *world) settle() (writes []string) {
	w.events = map[string]string{}
	for {
		w.bind()
		w.Link()
		actions := Decide(&w.State)
		i := slices.IndexFunc(actions, func(a rules.Action) bool { return a.Verb != rules.Notify })
		for j, a := range actions {
			if a.Verb == rules.Notify || j == i {
				w.events[a.Reason] += a.Message
			}
		}
		if i < 0 {
			return writes
		}
		writes = append(writes, fmt.Sprint(actions[i].Verb, " ", w.take(actions[i])))
		require.Less(w.t, len(writes), 50, "the controller does not settle: %v", writes)
	}
}

// bind does what Kubernetes' PV controller does, and finishes deletions.
func (w *world) bind() {
	for _, pv := range w.PVs {
		if c := newPass(&w.State).claimOf(pv); c == nil {
			continue
		} else if c.Status.Phase != corev1.ClaimBound {
			c.Spec.VolumeName, c.Status.Phase, c.Status.Capacity = pv.Name, corev1.ClaimBound, pv.Spec.Capacity
		}
		pv.Status.Phase = corev1.VolumeBound
	}
	w.PVs = slices.DeleteFunc(w.PVs, func(pv *corev1.PersistentVolume) bool {
		return pv.DeletionTimestamp != nil && len(pv.Finalizers) == 0
	})
}

func (w *world) deleteClaims() {
	w.Claims = nil
	for _, pv := range w.PVs {
		pv.Status.Phase = corev1.VolumeReleased
	}
}

func (w *world) take(a rules.Action) (kind string) {
	switch o := a.Object.(type) {
	case *v1alpha1.VolumeObject:
		apply(w, &w.Volumes, a.Verb, o)
		return "Volume"
	case *corev1.PersistentVolume:
		if a.Verb == rules.Delete {
			o.DeletionTimestamp = new(metav1.NewTime(w.Now))
		} else {
			apply(w, &w.PVs, a.Verb, o)
		}
		return "PV"
	case *corev1.PersistentVolumeClaim:
		apply(w, &w.Claims, a.Verb, o)
		return "claim"
	case *storagev1.CSIStorageCapacity:
		apply(w, &w.Capacities, a.Verb, o)
		return "capacity"
	case *corev1.ConfigMap:
		if w.Reservations = nil; a.Verb != rules.Delete {
			w.created(o)
			w.Reservations = map[string]*corev1.ConfigMap{budget.NamespaceOf(o): o}
		}
		return "reservations"
	default:
		apply(w, &w.Uninjected, a.Verb, a.Object.(*corev1.Pod))
		return "pod"
	}
}

func apply[T metav1.Object](w *world, list *[]T, verb rules.Verb, o T) {
	i := slices.IndexFunc(*list, func(other T) bool { return other.GetName() == o.GetName() && other.GetNamespace() == o.GetNamespace() })
	require.Equal(w.t, verb == rules.Create, i < 0, "%s %s", verb, o.GetName())
	switch verb {
	case rules.Create:
		w.created(o)
		*list = append(*list, o)
	case rules.Delete:
		*list = slices.Delete(*list, i, i+1)
	default:
		(*list)[i] = o
	}
}

func (w *world) allowBlock() {
	class := w.VolumeClasses[spec.ReplicatedClass]
	class.BlockNamespaces = []string{"sh*"}
	w.VolumeClasses[spec.ReplicatedClass] = class
}
