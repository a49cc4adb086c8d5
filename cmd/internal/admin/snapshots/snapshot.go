// Package snapshots implements the `kubectl remora` commands that take, list, delete, restore and revert to snapshots.
package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/cmd/internal/portforward"
	"github.com/remora-storage/remora/cmd/internal/progress"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/tiering/change"
	"github.com/remora-storage/remora/webhook/spec"
)

// SnapshotVolume is like CreateSnapshot for one Volume or claim. An empty name means the volume's
// name followed by the current time.
func SnapshotVolume(ctx context.Context, c *admin.Cluster, volume, name string, full bool, wait time.Duration) error {
	o, err := c.VolumeOrClaim(ctx, volume)
	if apierrors.IsNotFound(err) {
		return fmt.Errorf("%w; if %s is the snapshot's name, select pods with -l app=db, or volumes with "+
			"--volume data-db-0", err, volume)
	} else if err != nil {
		return err
	}
	if name == "" {
		stamp := time.Now().UTC().Format("-20060102-150405")
		// Keep the end of a long name, which distinguishes the pods of a StatefulSet.
		name = strings.TrimLeft(volume[max(0, len(volume)+len(stamp)-validation.DNS1123LabelMaxLength):], ".-") + stamp
	}
	if err := spec.Join(spec.CheckSnapshotName(name)); err != nil {
		return err
	}
	s := snapshotSpecOf(ctx, c, o)
	s.Full = full
	return CreateSnapshot(ctx, c, name, s, wait)
}

// snapshotSpecOf returns the spec of a Snapshot of one volume. spec.volumes needs a running pod. spec.claims
// does not, but would prefer a claim that has the Volume's name.
func snapshotSpecOf(ctx context.Context, c *admin.Cluster, o *v1alpha1.VolumeObject) v1alpha1.SnapshotSpec {
	if o.Spec.Claim != "" {
		return v1alpha1.SnapshotSpec{Claim: o.Spec.Claim}
	}
	var pod corev1.Pod
	running := c.Objects.Get(ctx, client.ObjectKey{Namespace: o.Namespace, Name: o.Status.OwnerPod}, &pod) == nil &&
		pod.Status.Phase == corev1.PodRunning
	if !running && apierrors.IsNotFound(c.Objects.Get(ctx, client.ObjectKeyFromObject(o), &corev1.PersistentVolumeClaim{})) {
		return v1alpha1.SnapshotSpec{Claims: []string{o.Name}}
	}
	return v1alpha1.SnapshotSpec{Volumes: []string{o.Name}}
}

// CreateSnapshot creates a Snapshot object and waits up to wait until the snapshot is stored.
func CreateSnapshot(ctx context.Context, c *admin.Cluster, name string, s v1alpha1.SnapshotSpec, wait time.Duration) error {
	o := &v1alpha1.Snapshot{Namespace: c.Namespace, Name: name, Spec: s}
	if err := c.Objects.Create(ctx, o); apierrors.IsAlreadyExists(err) {
		return nameIsTaken(ctx, c, o)
	} else if err != nil {
		return err
	} else if wait == 0 {
		c.PrintLine("%s was requested; kubectl remora snapshot list shows its progress", name)
		return nil
	}
	reported, explained := "", false
	stored, err := admin.Await(ctx, wait, func() (bool, error) {
		err := c.Objects.Get(ctx, client.ObjectKeyFromObject(o), o)
		progress.From(ctx).SetPhase(strings.ToLower(string(cmp.Or(o.Status.Phase, v1alpha1.SnapshotPending))))
		if o.Status.Phase == v1alpha1.SnapshotFailed {
			return false, fmt.Errorf("%s has failed: %s", name, plain.Line(o.Status.Message))
		} else if o.Status.Message != reported && o.Status.Message != "" {
			reported = o.Status.Message
			c.PrintLine("%s: %s", name, reported)
		}
		if o.Status.Phase == v1alpha1.SnapshotUploading && !explained {
			explained = true
			c.NoteDownloads(ctx, o)
		}
		return o.Status.Phase == v1alpha1.SnapshotStored, err
	})
	if !stored {
		return cmp.Or(err, fmt.Errorf("%s is not stored after %v and is still in progress; see kubectl remora snapshot list",
			name, wait))
	}
	c.PrintLine("%s: %s; consistency: %s", name, cmp.Or(volumesOf(o), "empty, because the claim has never been mounted"),
		o.Status.Consistency)
	return nil
}

func nameIsTaken(ctx context.Context, c *admin.Cluster, o *v1alpha1.Snapshot) error {
	if err := c.Objects.Get(ctx, client.ObjectKeyFromObject(o), o); err != nil {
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
		names = append(names, admin.MemberName(v))
	}
	return strings.Join(names, ", ")
}

// Snapshots lists the Snapshot objects that include a volume, or all if volume is empty, oldest
// first.
func Snapshots(ctx context.Context, c *admin.Cluster, volume string, asJSON bool) error {
	all, err := listSnapshots(ctx, c, volume)
	if err == nil && len(all) == 0 && c.NamespaceIsDeleted(ctx) {
		return listOrphans(ctx, c, []string{c.Namespace}, volume, asJSON)
	}
	switch {
	case err != nil:
		return err
	case asJSON:
		return c.PrintJSON(map[string]any{"snapshots": all})
	case len(all) == 0 && volume != "":
		c.PrintLine("There are no snapshots of %s. To create one: kubectl remora snapshot create %[1]s", volume)
		return nil
	case len(all) == 0:
		c.PrintLine("There are no Snapshots. Snapshots in a bucket appear soon after a pod in the namespace uses that " +
			"bucket's class, if the bucket is reachable.")
		c.PrintLine("To list those of a lost cluster, name one of its namespaces with -n, before you create it here.")
		c.PrintLine("A recreated namespace lists those of its predecessor only after: kubectl annotate namespace NAME %s=true",
			v1alpha1.AnnotationInheritSnapshots)
		return nil
	}
	return printSnapshots(c, all)
}

func printSnapshots(c *admin.Cluster, all []foundSnapshot) error {
	t := tabwriter.NewWriter(c.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NAMESPACE\tNAME\tTIME\tPHASE\tCONSISTENCY\tVOLUMES\tMESSAGE")
	for _, o := range all {
		plain.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", o.Namespace, o.Name, o.time().Format(time.RFC3339),
			cmp.Or(o.Status.Phase, v1alpha1.SnapshotPending), cmp.Or(o.Status.Consistency, "-"),
			cmp.Or(volumesOf(o.Snapshot), "-"), o.Status.Message)
	}
	return t.Flush()
}

// ShowSnapshot prints the Snapshot that NAME, VOLUME@NAME or VOLUME@N refers to.
func ShowSnapshot(ctx context.Context, c *admin.Cluster, reference string, asJSON bool) error {
	o, err := findSnapshot(ctx, c, reference)
	if errors.Is(err, errNoSnapshot) && c.NamespaceIsDeleted(ctx) {
		o, err = findOrphan(ctx, c, reference)
	}
	if err != nil {
		return err
	} else if asJSON {
		return c.PrintJSON(o)
	}
	t := tabwriter.NewWriter(c.Out, 0, 0, 2, ' ', 0)
	plain.Fprintf(t, "name\t%s\ntime\t%s\nphase\t%s\nconsistency\t%s\nschedule\t%s\nclass\t%s\n", o.Name,
		o.time().Format(time.RFC3339), cmp.Or(o.Status.Phase, v1alpha1.SnapshotPending),
		cmp.Or(o.Status.Consistency, "-"), cmp.Or(o.Labels[v1alpha1.LabelSchedule], "-"), cmp.Or(o.Status.Class, "-"))
	scrubs := c.ScrubResults(ctx)
	for _, v := range o.Status.Volumes {
		plain.Fprintf(t, "volume\t%s, %s\n", admin.MemberName(v), status.FormatBytes(uint64(v.Bytes)))
		if text := scrubs.Warning(v); text != "" {
			plain.Fprintf(t, "warning\t%s\n", text)
		}
	}
	if o.Status.Message != "" {
		plain.Fprintf(t, "message\t%s\n", o.Status.Message)
	}
	return t.Flush()
}

// DiffSnapshots makes the sidecar of a volume's pod compare two snapshots of the volume.
func DiffSnapshots(ctx context.Context, c *admin.Cluster, volume, older, newer string, report func(change.Change) error,
) error {
	const alternative = "run remora snapshot diff with --bucket and --key (docs/backup/verify-and-repair.md#work-with-snapshots)"
	o, err := c.VolumeOrClaim(ctx, volume)
	if err != nil {
		return err
	} else if o.KeeperOwned() {
		return fmt.Errorf("volume %s is shared across nodes or mounted remotely, so no pod's sidecar can read its snapshots; %s", volume, alternative)
	}
	s, err := c.Sidecars(o.Namespace)
	if err != nil {
		return err
	}
	pod := o.Status.OwnerPod
	if running, err := s.Pods(ctx); err != nil {
		return err
	} else if !slices.Contains(running, pod) {
		return fmt.Errorf("no running pod uses volume %s, and only a pod's sidecar can read its snapshots; "+
			"start a pod that mounts the volume, or %s", volume, alternative)
	}
	older, newer = snapshotName(ctx, c, older), snapshotName(ctx, c, newer)
	body, err := s.Post(ctx, pod, "/snapshots/diff?"+url.Values{"volume": {o.Name}, "from": {older}, "to": {newer}}.Encode())
	if errors.Is(err, portforward.ErrHostNetwork) {
		return fmt.Errorf("pod %s has hostNetwork: true, so its sidecar has no port; %s", pod, alternative)
	} else if err != nil {
		return fmt.Errorf("pod %s: %w", pod, err)
	}
	defer body.Close()
	return change.Read(body, report)
}

// DeleteSnapshot makes the controller delete a snapshot from the bucket, and waits for the
// deletion. The name may be VOLUME@NAME or VOLUME@N if the snapshot includes no other volume.
func DeleteSnapshot(ctx context.Context, c *admin.Cluster, name string) error {
	if c.NamespaceIsDeleted(ctx) {
		return deleteOrphan(ctx, c, name)
	}
	o := &v1alpha1.Snapshot{Namespace: c.Namespace, Name: name}
	if strings.Contains(name, "@") {
		found, err := findSnapshot(ctx, c, name)
		if err != nil {
			return err
		}
		if o = found.Snapshot; len(o.Status.Volumes) != 1 {
			return fmt.Errorf("%s belongs to snapshot group %s (%s), which can only be deleted as a whole; nothing was "+
				"deleted; to delete the group, run kubectl remora snapshot delete %[2]s -n %[4]s",
				name, o.Name, cmp.Or(volumesOf(o), "no volumes selected yet"), o.Namespace)
		}
	}
	if err := checkNoPendingRestore(ctx, c, o.Name); err != nil {
		return err
	}
	if err := c.Annotate(ctx, o, v1alpha1.AnnotationDeleteData, "true"); err != nil {
		return err
	}
	uid, failed, reported := o.UID, o.Status.Phase == v1alpha1.SnapshotFailed, o.Status.Message
	gone, err := admin.Await(ctx, 90*time.Second, func() (bool, error) {
		o.Annotations = nil
		err := c.Objects.Get(ctx, client.ObjectKeyFromObject(o), o)
		if err == nil && o.UID == uid && o.Annotations[v1alpha1.AnnotationDeleteData] == "" {
			return false, fmt.Errorf("%s was not deleted, because a VolumeSnapshotContent uses it, a revert needs it, or another "+
				"site is active; fix: see kubectl events -n %s --for snapshots.remora.dev/%s", name, o.Namespace, o.Name)
		}
		if o.UID == uid && o.Status.Message != reported {
			reported = o.Status.Message
			c.PrintLine("%s: %s; the controller keeps trying even if this command exits", name, reported)
		}
		return apierrors.IsNotFound(err) || o.UID != uid, client.IgnoreNotFound(err)
	})
	if !gone {
		return cmp.Or(err, fmt.Errorf("%s is not deleted yet, and the controller is still trying: %s", name,
			plain.Line(o.Status.Message)))
	}
	if failed {
		name = "the failed " + name
	}
	c.PrintLine("%s is deleted", name)
	return nil
}
