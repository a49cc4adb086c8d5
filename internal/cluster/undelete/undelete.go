// Package undelete recreates a deleted Volume from its tombstone. `kubectl remora undelete` does that for an
// administrator, and the controller for a tenant.
package undelete

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// Deleted is a volume that can be recovered.
type Deleted struct {
	volume.Tombstone
	Version string // the resourceVersion of the tombstone
}

// Recoverable returns the volumes that tombstones keep, the most recently deleted first.
func Recoverable(tombstones []*corev1.ConfigMap, parse func(*corev1.ConfigMap) (volume.Tombstone, error)) (all []Deleted) {
	tombstones = slices.Clone(tombstones)
	slices.SortStableFunc(tombstones, func(a, b *corev1.ConfigMap) int { return b.CreationTimestamp.Compare(a.CreationTimestamp.Time) })
	for _, m := range tombstones {
		if t, err := parse(m); err == nil && !t.Purge {
			all = append(all, Deleted{t, m.ResourceVersion})
		}
	}
	return all
}

// Summary returns what users see of the volume.
func (d Deleted) Summary() v1alpha1.DeletedVolume {
	o := d.Volume
	return v1alpha1.DeletedVolume{Name: o.Name, ID: o.ID(), Claim: o.Spec.Claim, Used: o.Status.Used,
		Time: *cmp.Or(o.DeletionTimestamp, &o.CreationTimestamp), Until: metav1.NewTime(d.Until).Rfc3339Copy()}
}

// Vacate returns an error if a Volume with a name cannot be created. It deletes a placeholder of that name.
func Vacate(ctx context.Context, objects client.Client, namespace, name string) error {
	o := &v1alpha1.VolumeObject{}
	err := objects.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, o)
	if err == nil && volume.IsPlaceholder(o) { // a backup tool restored the object without its data
		o.Finalizers = nil
		if err = objects.Update(ctx, o); err == nil {
			err = objects.Delete(ctx, o, client.Preconditions{ResourceVersion: &o.ResourceVersion})
		}
	} else if err == nil {
		err = fmt.Errorf("the Volume %s/%s already exists and may be the one that you want. If it is a new volume, "+
			"save its data, scale its workload to 0, delete the Volume, and retry", namespace, name)
	}
	return client.IgnoreNotFound(err)
}

// Recover creates the Volume in a namespace, which has the name of its original one.
func (d Deleted) Recover(ctx context.Context, objects client.Client, namespace *corev1.Namespace) error {
	o := volume.Undeleted(d.Volume)
	if err := Vacate(ctx, objects, o.Namespace, o.Name); err != nil {
		return err
	}
	// Extend the tombstone with a compare-and-swap, so that it cannot expire before the Volume is created.
	if soon := time.Now().Add(time.Hour); d.Until.Before(soon) {
		d.Until = soon
	}
	if err := objects.Update(ctx, d.ConfigMap(d.Version)); err != nil {
		return err
	}
	o.Status.NamespaceUID = string(namespace.UID)
	return objects.Create(ctx, o)
}
