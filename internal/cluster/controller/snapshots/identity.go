package snapshots

import (
	"context"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

// describeClaims records in each member what a restore needs to recreate its claim.
func describeClaims(s *rules.State, namespace string, members []inventory.Member) {
	for i, m := range members {
		o := s.VolumeNamed(namespace, m.Volume)
		if o == nil {
			continue
		}
		d := v1alpha1.SnapshotClaim{Size: o.Spec.Size}
		if mode := pvc.ModeOf(o); mode != nil {
			d.VolumeMode = string(*mode)
		}
		if claim := s.BoundClaims[namespace+"/"+o.Spec.Claim]; claim != nil {
			d.StorageClass, d.AccessMode = pvc.Class(claim), string(pvc.WriteMode(&claim.Spec))
		}
		members[i].Claim = d
	}
}

// inheritingLocations returns one location in each bucket for the namespaces that inherit snapshots, which
// are listed before any pod exists.
func inheritingLocations(s *rules.State) map[location]bool {
	locations := map[location]bool{}
	for name, namespace := range s.Tenants {
		if !volume.Inherits(namespace) || namespace.DeletionTimestamp != nil {
			continue
		}
		seen := map[string]bool{"": true}
		for _, class := range slices.Sorted(maps.Keys(s.Classes)) {
			if url := s.Classes[class].Bucket.URL; !seen[url] {
				seen[url], locations[location{name, class}] = true, true
			}
		}
	}
	return locations
}

// restoredLocations returns the locations from which a volume has been restored. An administrator may have
// provided the recovery key for that after the location was first listed.
func restoredLocations(s *rules.State) map[location]bool {
	locations := map[location]bool{}
	for _, o := range s.Volumes {
		if o.Status.RestoredFrom != "" && o.DeletionTimestamp == nil && s.Classes[o.Spec.Class].Bucket.URL != "" {
			locations[location{o.Namespace, o.Spec.Class}] = true
		}
	}
	return locations
}

// audience decides which groups of a bucket a namespace is shown.
type audience struct {
	state       *rules.State
	at          location
	volumes     map[string]*v1alpha1.VolumeObject // of the namespace, by ID
	recoveryKey bool                              // an administrator has provided the private key
}

func (r *runner) audienceOf(ctx context.Context, at location, inv *inventory.Inventory) (audience, error) {
	a := audience{state: r.State(), at: at, volumes: map[string]*v1alpha1.VolumeObject{}}
	for _, o := range a.state.Volumes {
		if o.Namespace == at.namespace {
			a.volumes[o.ID()] = o
		}
	}
	if !slices.ContainsFunc(inv.Groups, a.ofOtherCluster) {
		return a, nil
	}
	err := r.Live.Get(ctx, client.ObjectKey{Namespace: r.Access.Namespace, Name: recoverykey.Secret}, &corev1.Secret{})
	a.recoveryKey = err == nil
	return a, client.IgnoreNotFound(err)
}

func (a audience) ofOtherCluster(g inventory.Group) bool {
	return g.Owner.Cluster != "" && g.Owner.Cluster != a.state.Site
}

// sees reports whether the namespace could restore a group. Node plugins enforce the same rules.
func (a audience) sees(inv *inventory.Inventory, g inventory.Group) bool {
	namespace := a.state.Tenants[a.at.namespace]
	switch {
	case a.isLeftOver(g):
		return false
	case namespace == nil:
		return g.Owner == inventory.Owner{}
	case volume.Inherits(namespace) || g.Owner.NamespaceUID == string(namespace.UID):
		return true
	case len(g.Members) == 0:
		return g.Owner == inventory.Owner{}
	}
	return !slices.ContainsFunc(g.Members, func(m inventory.Member) bool {
		listed, hasKey := inv.Volume(m.ID), a.state.KeptKeys[string(m.ID)]
		switch {
		case a.volumes[string(m.ID)] != nil: // undeleted, or shared with another site
			return false
		case g.Owner == inventory.Owner{}: // an earlier release has stored the group
			return hasKey && g.Time.Before(namespace.CreationTimestamp.Time)
		}
		return !a.recoveryKey || !a.ofOtherCluster(g) || listed == nil || listed.KeyID == ""
	})
}

// isLeftOver reports whether a group's class has since moved from this bucket to another one.
func (a audience) isLeftOver(g inventory.Group) bool {
	class := g.Class
	for _, m := range g.Members {
		if o := a.volumes[string(m.ID)]; o != nil && class == "" { // an earlier release has stored the group
			class = o.Spec.Class
		}
	}
	return slices.Contains(a.state.Buckets[class].Status.Former, a.state.Classes[a.at.class].Bucket.URL)
}

// locationOf returns the location of a group's own class, if that still uses the bucket.
func (a audience) locationOf(g inventory.Group) location {
	if a.state.Classes[g.Class].Bucket.URL == a.state.Classes[a.at.class].Bucket.URL && g.Class != "" {
		return location{a.at.namespace, g.Class}
	}
	return a.at
}
