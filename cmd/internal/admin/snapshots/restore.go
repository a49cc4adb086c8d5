package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// RestoreRequest describes a restore to a new PersistentVolumeClaim.
type RestoreRequest struct {
	From         string // VOLUME, optionally followed by @NAME, @N, @TIME or @latest
	To           string // name of the new claim
	Size         string // quantity such as 20Gi; empty means the size of the source
	StorageClass string // empty means that of the source claim
	Inherit      bool   // first let the namespace use the snapshots of its predecessors
}

// restoreSource is what the cluster knows about the source of a restore. Unknown values are zero.
type restoreSource struct {
	from          string // value of the annotation remora.dev/from
	storageClass  string
	size, content int64 // in bytes
	volumeMode    *corev1.PersistentVolumeMode
	accessModes   []corev1.PersistentVolumeAccessMode
}

// use takes over the settings that a snapshot has recorded. Earlier releases recorded none.
func (s *restoreSource) use(claim v1alpha1.SnapshotClaim) {
	s.size, s.storageClass = max(s.size, claim.Size), cmp.Or(claim.StorageClass, s.storageClass)
	if claim.AccessMode != "" {
		s.accessModes = []corev1.PersistentVolumeAccessMode{corev1.PersistentVolumeAccessMode(claim.AccessMode)}
	}
	if claim.VolumeMode != "" {
		s.volumeMode = new(corev1.PersistentVolumeMode(claim.VolumeMode))
	}
}

// inheritTimeout is how long the controller may take to list a namespace's inherited snapshots.
const inheritTimeout = 30 * time.Second

// inherit grants the namespace the snapshots of its predecessors, and waits until the source is listed.
func inherit(ctx context.Context, c *admin.Cluster, reference string) error {
	namespace := &corev1.Namespace{Name: c.Namespace}
	if err := c.Annotate(ctx, namespace, v1alpha1.AnnotationInheritSnapshots, "true"); err != nil {
		return fmt.Errorf("--inherit needs an existing namespace, and the permission to annotate it: %w", err)
	}
	c.PrintLine("namespace %s now inherits the snapshots of all namespaces with that name", c.Namespace)
	from, _ := spec.ParseFrom(reference) // the restore reports an error, and a source that is not listed
	_, err := admin.Await(ctx, inheritTimeout, func() (bool, error) {
		all, err := listSnapshots(ctx, c, from.Volume)
		return slices.ContainsFunc(all, func(s foundSnapshot) bool {
			return s.member.Number != 0 && slices.Contains([]string{"", s.Name, fmt.Sprint(s.member.Number)}, from.Snapshot)
		}), err
	})
	return err
}

// Restore creates a claim that is restored from the bucket when its first pod starts.
func Restore(ctx context.Context, c *admin.Cluster, r RestoreRequest) error {
	if len(validation.IsDNS1123Subdomain(r.To)) > 0 {
		return fmt.Errorf("invalid --to %q; allowed: the name of a new claim, with lowercase letters, digits, - and .; "+
			"fix: use, for example, --to data-copy-0", r.To)
	}
	if !r.Inherit {
		return restore(ctx, c, r)
	} else if err := inherit(ctx, c, r.From); err != nil {
		return err
	} else if err := restore(ctx, c, r); err != nil {
		return fmt.Errorf("%w. The namespace still inherits; to undo that: kubectl annotate namespace %s %s-",
			err, c.Namespace, v1alpha1.AnnotationInheritSnapshots)
	}
	return nil
}

func restore(ctx context.Context, c *admin.Cluster, r RestoreRequest) error {
	source, err := findRestoreSource(ctx, c, r.From)
	if err != nil {
		return err
	}
	size, class := source.size, cmp.Or(r.StorageClass, source.storageClass)
	if r.Size != "" {
		var problem *spec.Problem
		if size, problem = spec.ParseSize(r.Size); problem != nil {
			return fmt.Errorf("--size %q %s; allowed: %s; fix: %s", r.Size, problem.What, problem.Allowed, problem.Fix)
		}
	}
	switch {
	case size == 0:
		fix := "correct the name, and write a snapshot as VOLUME@NAME; or, if the volume was deleted, set --size and --storage-class"
		if !r.Inherit {
			fix += "; or, for a snapshot of an earlier namespace, add --inherit"
		}
		return fmt.Errorf("%s names no Volume or claim in namespace %s; fix: %s", r.From, c.Namespace, fix)
	case class == "":
		return fmt.Errorf("%s has no claim to take the StorageClass from; fix: set --storage-class to a StorageClass "+
			"whose VolumeClass uses the snapshot's bucket", r.From)
	case size < source.content:
		return fmt.Errorf("size %s is less than the snapshot's content, %s; fix: set --size to at least the size of "+
			"the original volume", v1alpha1.FormatSize(size), status.FormatBytes(uint64(source.content)))
	}
	// Users whose permissions are limited to a namespace cannot read StorageClasses.
	if err := c.CheckStorageClass(ctx, class); err != nil && !apierrors.IsForbidden(err) {
		return err
	}
	if source.storageClass != "" && class != source.storageClass {
		c.PrintLine("warning: the restore fails unless StorageClass %s has the same bucket, mode and fs as %s", class, source.storageClass)
	}
	return createRestoredClaim(ctx, c, r.To, class, size, source)
}

func createRestoredClaim(ctx context.Context, c *admin.Cluster, name, class string, size int64, source restoreSource) error {
	err := c.Objects.Create(ctx, &corev1.PersistentVolumeClaim{
		Namespace: c.Namespace, Name: name,
		Annotations: map[string]string{spec.Domain + "/" + spec.AttrFrom: source.from},
		Spec: corev1.PersistentVolumeClaimSpec{StorageClassName: &class, AccessModes: source.accessModes, VolumeMode: source.volumeMode,
			Resources: corev1.VolumeResourceRequirements{Requests: pvc.Storage(size)}}})
	if apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("--to %s: %w, and a restore never changes an existing claim; fix: choose another name", name, err)
	} else if err != nil {
		return fmt.Errorf("create claim %s: %w", name, err)
	}
	c.PrintLine("claim %s/%s was created (%s, StorageClass %s); %s is restored when the first pod mounts the claim",
		c.Namespace, name, v1alpha1.FormatSize(size), class, source.from)
	if size < source.size {
		c.PrintLine("warning: the source now has size %s; the restore fails if it was larger than %s at the time of "+
			"the snapshot", v1alpha1.FormatSize(source.size), v1alpha1.FormatSize(size))
	}
	return nil
}

func findRestoreSource(ctx context.Context, c *admin.Cluster, reference string) (restoreSource, error) {
	s := restoreSource{from: reference, accessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}}
	from, err := spec.ParseFrom(reference)
	if err != nil || from.Volume == "" {
		return s, fmt.Errorf("%q %w; allowed: VOLUME, VOLUME@NAME, VOLUME@N or VOLUME@TIME; fix: use, for example, "+
			"data-db-0@monday", reference, cmp.Or(err, errors.New("has no volume name")))
	}
	o, err := c.VolumeOrClaim(ctx, from.Volume)
	if client.IgnoreNotFound(err) != nil {
		return s, err
	}
	exists := err == nil
	if s.size, s.volumeMode = o.Spec.Size, pvc.ModeOf(o); o.Spec.Claim != "" {
		var claim corev1.PersistentVolumeClaim
		if err := c.Objects.Get(ctx, client.ObjectKey{Namespace: c.Namespace, Name: o.Spec.Claim}, &claim); err == nil {
			if s.storageClass = pvc.Class(&claim); !pvc.ReadOnly(&claim.Spec) {
				s.accessModes = claim.Spec.AccessModes
			}
			s.size = max(s.size, claim.Spec.Resources.Requests.Storage().Value())
		} else if !apierrors.IsNotFound(err) {
			return s, err
		}
	}
	// The bucket lists a claim's Volume only by claim and by ID. Another cluster may also have a newer volume of
	// the same name. A volume without a snapshot of its own, however, may be an empty successor of the intended one.
	ownLatest := from.Snapshot == "" && from.Time.IsZero() && !o.Status.Backup.RecoveryPoint.IsZero()
	if ownLatest || o.Spec.Claim != "" && from.Volume != o.Spec.Claim {
		s.from = strings.Replace(reference, from.Volume, o.ID(), 1)
	}
	if from.Snapshot == "" {
		if all, err := listSnapshots(ctx, c, from.Volume); err == nil && !exists {
			for _, found := range all { // the newest one that describes the claim counts
				s.use(found.member.Claim)
			}
			if from.Time.IsZero() {
				return s, checkOneVolume(reference, all)
			}
		}
		return s, nil
	}
	found, err := findSnapshot(ctx, c, reference)
	if errors.Is(err, errNoSnapshot) && !exists {
		// A recreated namespace has no Snapshot objects until its first pod starts.
		if all, err := listSnapshots(ctx, c, ""); err == nil && len(all) == 0 {
			c.PrintLine("warning: namespace %s has no Snapshot objects, so %s was not checked; a snapshot of an earlier "+
				"namespace needs --inherit", c.Namespace, reference)
			return s, nil
		}
	}
	if err != nil {
		return s, err
	} else if found.Status.Phase != v1alpha1.SnapshotStored {
		return s, fmt.Errorf("snapshot %s is %s; allowed: Stored; fix: choose a stored snapshot from kubectl remora "+
			"snapshot list -n %s", found.Name, cmp.Or(found.Status.Phase, v1alpha1.SnapshotPending), c.Namespace)
	} else if found.DeletionTimestamp != nil {
		return s, fmt.Errorf("snapshot %s is being deleted; fix: choose another one from kubectl remora snapshot list -n %s",
			found.Name, c.Namespace)
	} else if found.member.Name == "" {
		return s, fmt.Errorf("snapshot %s is empty, because claim %s had never been mounted; fix: create an ordinary claim",
			found.Name, found.Spec.Claim)
	}
	if text := c.ScrubResults(ctx).Warning(found.member); text != "" {
		c.PrintLine("warning: %s", text)
	}
	if !exists || found.member.ID != o.ID() || s.storageClass == "" {
		s.use(found.member.Claim)
	}
	// Unlike a number, the snapshot's name stays unambiguous if the volume is recreated.
	s.from, s.content = found.member.Name+"@"+found.Name, found.member.Bytes
	return s, nil
}

// checkOneVolume returns an error if the stored snapshots of a name are those of several volumes.
func checkOneVolume(reference string, all []foundSnapshot) error {
	var ids, choices []string
	for _, s := range slices.Backward(all) {
		if id := s.member.ID; id != "" && s.Status.Phase == v1alpha1.SnapshotStored && !slices.Contains(ids, id) {
			ids, choices = append(ids, id), append(choices, fmt.Sprintf("%s@latest (which has the snapshot %s)", id, s.Name))
		}
	}
	if len(ids) < 2 {
		return nil
	}
	return fmt.Errorf("%s is ambiguous: %w; specify %s", reference, errAmbiguousSnapshot, strings.Join(choices, " or "))
}

// checkNoPendingRestore returns an error if a claim names a snapshot in its annotation, and has not been
// restored from it yet. The controller would refuse the deletion too, but only in an event.
func checkNoPendingRestore(ctx context.Context, c *admin.Cluster, snapshot string) error {
	var claims corev1.PersistentVolumeClaimList
	if err := c.Objects.List(ctx, &claims, client.InNamespace(c.Namespace)); err != nil && !apierrors.IsForbidden(err) {
		return err
	}
	for _, claim := range claims.Items {
		if !strings.HasSuffix(claim.Annotations[spec.Domain+"/"+spec.AttrFrom], "@"+snapshot) {
			continue
		}
		o, err := c.VolumeOrClaim(ctx, claim.Name)
		if claim.Spec.VolumeName == "" || err == nil && o.Status.Phase == v1alpha1.VolumePending {
			return fmt.Errorf("%s was not deleted, because claim %s has yet to be restored from it; fix: start a pod on "+
				"the claim, or delete the claim", snapshot, claim.Name)
		}
	}
	return nil
}
