package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// CreateSnapshot creates a Snapshot object and waits up to wait until the snapshot is stored.
func (c *Cluster) CreateSnapshot(ctx context.Context, name string, s v1alpha1.SnapshotSpec, wait time.Duration) error {
	o := &v1alpha1.Snapshot{ObjectMeta: metav1.ObjectMeta{Namespace: c.Namespace, Name: name}, Spec: s}
	if err := c.objects.Create(ctx, o); apierrors.IsAlreadyExists(err) {
		return c.nameIsTaken(ctx, o)
	} else if err != nil {
		return err
	} else if wait == 0 {
		c.printLine("%s was requested; kubectl remora snapshot list shows its progress", name)
		return nil
	}
	reported := ""
	stored, err := await(ctx, wait, func() (bool, error) {
		err := c.objects.Get(ctx, client.ObjectKeyFromObject(o), o)
		if o.Status.Phase == v1alpha1.SnapshotFailed {
			return false, fmt.Errorf("%s has failed: %s", name, o.Status.Message)
		} else if o.Status.Message != reported && o.Status.Message != "" {
			reported = o.Status.Message
			c.printLine("%s: %s", name, reported)
		}
		return o.Status.Phase == v1alpha1.SnapshotStored, err
	})
	if !stored {
		return cmp.Or(err, fmt.Errorf("%s is not stored after %v and is still in progress; see kubectl remora snapshot list",
			name, wait))
	}
	c.printLine("%s: %s; consistency: %s", name, volumesOf(o), o.Status.Consistency)
	return nil
}

func (c *Cluster) nameIsTaken(ctx context.Context, o *v1alpha1.Snapshot) error {
	if err := c.objects.Get(ctx, client.ObjectKeyFromObject(o), o); err != nil {
		return err
	}
	fix := "choose another name"
	// Suggest deletion only for a failed Snapshot. Any other is, or will become, a backup.
	if o.Status.Phase == v1alpha1.SnapshotFailed {
		fix += fmt.Sprintf(", or first run kubectl remora snapshot delete %s -n %s", o.Name, o.Namespace)
	}
	return fmt.Errorf("the Snapshot %s already exists and is %s; %s",
		o.Name, cmp.Or(o.Status.Phase, v1alpha1.SnapshotPending), fix)
}

func volumesOf(o *v1alpha1.Snapshot) string {
	var names []string
	for _, v := range o.Status.Volumes {
		names = append(names, strings.TrimSuffix(fmt.Sprintf("%s@%d", v.Name, v.Number), "@0"))
	}
	return strings.Join(names, ", ")
}

// Snapshots lists the Snapshot objects, oldest first.
func (c *Cluster) Snapshots(ctx context.Context) error {
	var list v1alpha1.List[v1alpha1.Snapshot]
	if err := c.objects.List(ctx, &list, client.InNamespace(c.Namespace)); err != nil {
		return err
	} else if len(list.Items) == 0 {
		c.printLine("There are no Snapshots. Snapshots in a bucket appear once a pod in the namespace uses that bucket's class.")
		return nil
	}
	at := func(o v1alpha1.Snapshot) time.Time { return cmp.Or(o.Status.Time, o.CreationTimestamp).UTC() }
	slices.SortStableFunc(list.Items, func(a, b v1alpha1.Snapshot) int { return at(a).Compare(at(b)) })
	t := tabwriter.NewWriter(c.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NAMESPACE\tNAME\tTIME\tPHASE\tCONSISTENCY\tVOLUMES\tMESSAGE")
	for _, o := range list.Items {
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", o.Namespace, o.Name, at(o).Format(time.RFC3339),
			cmp.Or(o.Status.Phase, v1alpha1.SnapshotPending), cmp.Or(o.Status.Consistency, "-"),
			cmp.Or(volumesOf(&o), "-"), o.Status.Message)
	}
	return t.Flush()
}

// DeleteSnapshot makes the controller delete a snapshot from the bucket, and waits for the
// deletion.
func (c *Cluster) DeleteSnapshot(ctx context.Context, name string) error {
	o := &v1alpha1.Snapshot{ObjectMeta: metav1.ObjectMeta{Namespace: c.Namespace, Name: name}}
	if err := c.annotate(ctx, o, v1alpha1.AnnotationDeleteData, "true"); err != nil {
		return err
	}
	uid, failed, reported := o.UID, o.Status.Phase == v1alpha1.SnapshotFailed, o.Status.Message
	gone, err := await(ctx, 90*time.Second, func() (bool, error) {
		err := c.objects.Get(ctx, client.ObjectKeyFromObject(o), o)
		if o.UID == uid && o.Status.Message != reported {
			reported = o.Status.Message
			c.printLine("%s: %s; the controller keeps trying even if this command exits", name, reported)
		}
		return apierrors.IsNotFound(err) || o.UID != uid, client.IgnoreNotFound(err)
	})
	if !gone {
		return cmp.Or(err, fmt.Errorf("%s is not deleted yet, and the controller is still trying: %s", name, o.Status.Message))
	}
	if failed {
		name = "the failed " + name
	}
	c.printLine("%s is deleted", name)
	return nil
}
