package replicas

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/internal/cluster/node/ledger"
	"github.com/remora-storage/remora/volume"
)

// Revive recreates a Volume object that disappeared without a tombstone, so that an empty volume
// cannot take its name.
func (s *Service) Revive(ctx context.Context, namespace, name string) error {
	if r, known := s.ledger.Find(namespace, name); !known || !volume.Protected(r.Object) && !r.Gone {
		return nil
	}
	if err := s.ledger.Refresh(ctx, namespace, name); err != nil {
		return err
	}
	_, err := s.resolveGone(ctx, &types.NamespacedName{Namespace: namespace, Name: name})
	return err
}

// Stranded returns a volume of any node that keeps a new Volume from taking a name.
func (s *Service) Stranded(namespace *corev1.Namespace, name string) (volume.Stranded, bool) {
	for _, v := range s.contacts.Stranded() {
		if v.Name == name && v.Blocks(namespace) {
			return v, true
		}
	}
	return volume.Stranded{}, false
}

// resolveGone looks for a tombstone for each missing object, or only for the one that a pod has requested,
// and recreates the objects that have none. Without a request, it leaves that to the nodes of the replicas.
// It returns the volumes whose data must be purged.
func (s *Service) resolveGone(ctx context.Context, requested *types.NamespacedName) (purged []*v1alpha1.VolumeObject, _ error) {
	gone := slices.DeleteFunc(s.ledger.All(), func(r ledger.Record) bool {
		return !r.Gone || requested != nil && (r.Object.Namespace != requested.Namespace || r.Object.Name != requested.Name)
	})
	var tombstones []volume.Tombstone
	if len(gone) > 0 {
		all, err := s.cfg.API.ConfigMaps(ctx, v1alpha1.KeysNamespace, volume.LabelTombstone)
		if err != nil {
			return nil, err
		}
		for i := range all {
			if t, err := volume.ParseTombstone(&all[i]); err == nil { // the controller reports unparsable tombstones
				tombstones = append(tombstones, t)
			}
		}
	}
	var errs []error
	var stranded []ledger.Record
	problems := map[string]error{}
	for _, r := range gone {
		i := slices.IndexFunc(tombstones, func(t volume.Tombstone) bool {
			// A restored etcd may contain the tombstone of a deletion that was later undone.
			return t.Of(r.Object) && (t.Volume.UID == r.Object.UID || !volume.Behind(t.Volume, r.Object))
		})
		if i < 0 {
			if requested != nil || !volume.OnlyMountedOn(r.Object, s.cfg.Node) || volume.KeyHolder(r.Object) == s.cfg.Node {
				problems[r.Object.ID()] = s.revive(ctx, r)
				errs = append(errs, problems[r.Object.ID()])
			}
			// A recreated volume stays listed until the next sweep, so that all caches have its object first.
			stranded = append(stranded, r)
			continue
		}
		errs = append(errs, s.ledger.UpdateRecord(r.Object, func(r *ledger.Record) error {
			if r.Retired, r.Deleted = r.Gone, r.Gone; r.Gone && tombstones[i].Purge {
				r.Purged, purged = true, append(purged, r.Object)
			}
			return nil
		}))
	}
	if requested == nil {
		s.publishStranded(stranded, problems)
	}
	return purged, errors.Join(errs...)
}

// publishStranded lists in the node's contact those of the records whose data it has. problems is by volume ID.
func (s *Service) publishStranded(records []ledger.Record, problems map[string]error) {
	var all []volume.Stranded
	for _, r := range records {
		o := r.Object
		if o.Status.Phase == v1alpha1.VolumePending || o.Status.Phase == v1alpha1.VolumeDeleted || r.Purged ||
			!volume.HasMember(new(o.Volume()), s.cfg.Node) {
			continue
		}
		v := volume.Stranded{Namespace: o.Namespace, Name: o.Name, ID: o.ID(), Claim: o.Spec.Claim, Size: o.Spec.Size, Deleted: r.Deleted}
		if err := problems[o.ID()]; err != nil {
			v.Problem = err.Error()
		}
		all = append(all, v)
	}
	if s.contacts.SetStranded(all) {
		wake(s.republish)
	}
}

// revive recreates a Volume object from its record. This is automatic in the volume's original
// namespace if the record has the node's grant, and in that of the local bucket, which has no other tenant.
// Otherwise an administrator must request it with an annotation. The controller checks the same.
func (s *Service) revive(ctx context.Context, r ledger.Record) error {
	o := volume.Revived(r.Object)
	namespace, err := s.cfg.API.Namespace(ctx, o.Namespace)
	if errors.Is(err, kube.ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	same := string(namespace.UID) == o.Status.NamespaceUID ||
		o.Status.NamespaceUID == "" && !r.Object.CreationTimestamp.Before(&namespace.CreationTimestamp)
	provable := slices.Contains(o.Status.Grants.Nodes, s.cfg.Node) || volume.KeyHolder(o) == s.cfg.Node
	automatic := !r.Deleted && (same && provable || o.Namespace == v1alpha1.LocalBucketName && !r.Retired)
	requested := volume.AdoptionRequested(namespace, o)
	if !automatic && !requested || volume.Lists(namespace, v1alpha1.AnnotationAbandon, o.ID()) || namespace.DeletionTimestamp != nil {
		return nil
	}
	if _, taken := s.ledger.Find(o.Namespace, o.Name); taken && r.Retired {
		return nil
	}
	if o.Status.KeyID != "" {
		err = s.ensureKey(ctx, r)
	}
	switch {
	case volume.KeyHolder(o) == s.cfg.Node: // it only supplies its share
		return nil
	case errors.Is(err, kube.ErrNotFound):
		return fmt.Errorf("node %s has data of an earlier Volume %s whose encryption key is missing; fix: start another node "+
			"of the volume, which has a share of the key, or restore the Secret %s in namespace %s; or, to start with an empty "+
			"volume: kubectl remora adopt -n %s %s --abandon",
			s.cfg.Node, o.Name, volume.KeySecret(o.ID()), v1alpha1.KeysNamespace, o.Namespace, o.ID())
	case err != nil:
		return err
	case !same:
		o = volume.Adopted(r.Object)
	}
	o.Status.NamespaceUID, o.Status.ProposedBy = string(namespace.UID), s.cfg.Node
	if made, err := s.cfg.API.CreateVolume(ctx, o); err == nil {
		s.volumeEvent(made, true, "VolumeAdopted",
			"the Volume object was missing, and node %s recreated it from its local record", s.cfg.Node)
	} else if !errors.Is(err, kube.ErrConflict) {
		return err
	}
	return s.ledger.Refresh(ctx, o.Namespace, o.Name)
}

// proveGrants publishes the node's grants for the Volumes that etcd has rolled back to a time before them,
// and repairs those once the controller has renewed the grants.
func (s *Service) proveGrants(ctx context.Context) (first error) {
	var proofs []volume.GrantProof
	for _, r := range s.ledger.Unrepaired() {
		if err := s.ledger.Refresh(ctx, r.Object.Namespace, r.Object.Name); err != nil {
			proofs, first = append(proofs, volume.ProofOf(r.Object)), cmp.Or(first, err)
		}
	}
	if s.contacts.SetProofs(proofs) {
		wake(s.republish)
	}
	return first
}
