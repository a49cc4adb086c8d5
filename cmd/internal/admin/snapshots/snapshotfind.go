package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/tiering/inventory"
)

var (
	errNoSnapshot        = errors.New("no such snapshot")
	errAmbiguousSnapshot = errors.New("several volumes have had this name")
)

// foundSnapshot is a Snapshot and its member that the user named. The member is zero if the user
// named no volume, or if the controller has not selected the volumes yet.
type foundSnapshot struct {
	*v1alpha1.Snapshot
	member v1alpha1.SnapshotVolume
}

func (s foundSnapshot) time() time.Time { return cmp.Or(s.Status.Time, s.CreationTimestamp).UTC() }

// listSnapshots returns the Snapshots that include a Volume or claim, oldest first. The volume need
// not exist anymore. An empty name selects all Snapshots.
func listSnapshots(ctx context.Context, c *admin.Cluster, volume string) ([]foundSnapshot, error) {
	if volume != "" && len(validation.IsDNS1123Subdomain(volume)) > 0 {
		return nil, fmt.Errorf("invalid volume %q; allowed: the name of a Volume or claim; "+
			"fix: use, for example, data-db-0", volume)
	}
	var list v1alpha1.List[v1alpha1.Snapshot]
	if err := c.Objects.List(ctx, &list, client.InNamespace(c.Namespace)); err != nil {
		return nil, err
	}
	// Snapshots list a claim's Volume under the name of the claim, so also match the Volume's ID.
	id := volume
	if volume != "" && c.Namespace != "" {
		if o, err := c.VolumeOrClaim(ctx, volume); err == nil {
			id = o.ID()
		} else if !apierrors.IsNotFound(err) && !apierrors.IsForbidden(err) {
			return nil, err
		}
	}
	isMember := func(v v1alpha1.SnapshotVolume) bool { return v.Name == volume || id != "" && v.ID == id }
	all := []foundSnapshot{}
	for _, o := range list.Items {
		o.ManagedFields = nil
		if i := slices.IndexFunc(o.Status.Volumes, isMember); i >= 0 {
			all = append(all, foundSnapshot{&o, o.Status.Volumes[i]})
		} else if volume == "" || len(o.Status.Volumes) == 0 && (slices.Contains(o.Spec.AllClaims(), volume) || slices.Contains(o.Spec.Volumes, volume)) {
			all = append(all, foundSnapshot{Snapshot: &o})
		}
	}
	slices.SortStableFunc(all, func(a, b foundSnapshot) int { return a.time().Compare(b.time()) })
	return all, nil
}

// findSnapshot resolves NAME, VOLUME@NAME or VOLUME@N.
func findSnapshot(ctx context.Context, c *admin.Cluster, reference string) (found foundSnapshot, _ error) {
	volume, which, hasAt := strings.Cut(reference, "@")
	if volume == "" || hasAt && which == "" {
		return found, fmt.Errorf("invalid snapshot %q; allowed: NAME, VOLUME@NAME or VOLUME@N; "+
			"fix: use, for example, data-db-0@1", reference)
	} else if !hasAt {
		volume, which = "", reference
	}
	all, err := listSnapshots(ctx, c, volume)
	if err != nil {
		return found, err
	}
	which = snapshotName(ctx, c, which)
	var choices []string
	for _, s := range all {
		if s.Name == which || s.member.Number != 0 && strconv.FormatUint(s.member.Number, 10) == which {
			found, choices = s, append(choices, volume+"@"+s.Name)
		}
	}
	switch len(choices) {
	case 0:
		return found, fmt.Errorf("%w: %s; allowed: NAME, VOLUME@NAME or VOLUME@N; fix: choose one from "+
			"kubectl remora snapshot list -n %s", errNoSnapshot, reference, c.Namespace)
	case 1:
		return found, nil
	}
	// The numbers of a recreated volume start at 1 again.
	return foundSnapshot{}, fmt.Errorf("%s is ambiguous: %w; specify %s", reference, errAmbiguousSnapshot,
		strings.Join(choices, " or "))
}

// snapshotName translates the name of a VolumeSnapshot or VolumeGroupSnapshot into that of its Snapshot.
// It returns numbers, the names of Snapshots, and names that it cannot look up unchanged.
func snapshotName(ctx context.Context, c *admin.Cluster, name string) string {
	var s snapv1.VolumeSnapshot
	var group groupv1.VolumeGroupSnapshot
	key := client.ObjectKey{Namespace: c.Namespace, Name: name}
	if _, err := strconv.ParseUint(name, 10, 64); err == nil || !apierrors.IsNotFound(c.Objects.Get(ctx, key, &v1alpha1.Snapshot{})) {
		return name
	} else if c.Objects.Get(ctx, key, &s) == nil {
		if s.Status == nil || s.Status.VolumeGroupSnapshotName == nil {
			return inventory.ContentPrefix + string(s.UID)
		}
		key.Name = *s.Status.VolumeGroupSnapshotName
	}
	if c.Objects.Get(ctx, key, &group) != nil {
		return name
	}
	return inventory.GroupContentPrefix + string(group.UID)
}
