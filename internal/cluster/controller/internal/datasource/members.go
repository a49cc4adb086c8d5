package datasource

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/volume/needs"
	"github.com/remora-storage/remora/volume/pvc"
)

// annotationReleasedMembers lists, on the Snapshot of a VolumeGroupSnapshot, the IDs of the volumes
// whose contents were deleted with the policy Delete.
const annotationReleasedMembers = v1alpha1.Group + "/released-members"

// releaseMember applies the policy Delete of a member's content. While the group has a content, that
// content's policy decides. Velero deletes the group's content during the backup, and the members'
// contents one at a time when the backup expires. The group is deleted with the last of them.
func (c *Config) releaseMember(ctx context.Context, h pvc.SnapshotHandle) error {
	if !inventory.Managed(h.Name) || !strings.HasPrefix(h.Name, inventory.GroupContentPrefix) {
		return nil
	} else if exists, err := c.hasGroupContent(ctx, h); exists || err != nil {
		return err
	}
	g, err := c.group(ctx, h)
	if errors.Is(err, catalogue.ErrNoSnapshot) {
		return nil
	} else if err != nil {
		return err
	}
	o := &v1alpha1.Snapshot{}
	if err := c.Live.Get(ctx, client.ObjectKey{Namespace: h.Namespace, Name: h.Name}, o); err != nil {
		return client.IgnoreNotFound(err) // the namespace is gone, and its snapshots are left to the administrator
	}
	released := strings.Fields(o.Annotations[annotationReleasedMembers])
	if !slices.Contains(released, h.Member) {
		released = append(released, h.Member)
		metav1.SetMetaDataAnnotation(&o.ObjectMeta, annotationReleasedMembers, strings.Join(released, " "))
		if err := c.Live.Update(ctx, o); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(g.Members, func(m inventory.Member) bool { return !slices.Contains(released, string(m.ID)) }) {
		return nil
	}
	// Another content of a member may still exist. Its own deletion then repeats these steps.
	if err := c.deleteSnapshot(ctx, h); !errors.Is(err, inventory.ErrInUse) {
		return err
	}
	return nil
}

// hasGroupContent reports whether a VolumeGroupSnapshotContent names the group of a member.
func (c *Config) hasGroupContent(ctx context.Context, member pvc.SnapshotHandle) (bool, error) {
	var list groupv1.VolumeGroupSnapshotContentList
	if err := c.Live.List(ctx, &list); err != nil && !meta.IsNoMatchError(err) {
		return false, fmt.Errorf("list VolumeGroupSnapshotContents: %w", err)
	}
	return slices.ContainsFunc(list.Items, func(content groupv1.VolumeGroupSnapshotContent) bool {
		h, invalid := needs.HandleOfGroupContent(&content)
		return invalid == nil && content.Spec.Driver == pvc.Driver && h.Namespace == member.Namespace && h.Name == member.Name
	}), nil
}
