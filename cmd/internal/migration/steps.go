package migration

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const retain = corev1.PersistentVolumeReclaimRetain

// next returns the next step. The functions that it calls return nil if their part is complete.
func (s *state) next(ctx context.Context) (*step, error) {
	if s.source.Spec.PersistentVolumeReclaimPolicy != retain {
		return s.setPolicy(s.source, retain), nil
	}
	switch s.Phase {
	case fencing:
		return s.fence(ctx)
	case copying, comparing:
		return s.transfer(ctx)
	case swapping:
		return s.swap(ctx)
	case canceling, rollingBack:
		return s.restore(ctx)
	}
	return nil, fmt.Errorf("the migration has the unknown phase %q; fix: use the kubectl-remora that began it", s.Phase)
}

func (s *state) enter(p phase, format string, args ...any) *step {
	return write(func(ctx context.Context) error {
		s.Phase = p
		return s.save(ctx)
	}, format, args...)
}

// abandon cancels a migration that cannot succeed. The cancellation ends with the cause as its error.
func (s *state) abandon(cause error) *step {
	s.Failure = cause.Error()
	return s.enter(canceling, "canceling the migration")
}

// fence takes the source from the claim. The kubelet mounts a volume only for the claim that its PV
// names, so a pod that has the source mounted existed before that write, and is found after it.
func (s *state) fence(ctx context.Context) (*step, error) {
	if name := s.name("source"); !names(s.source, s.Namespace, name) {
		return s.reserve(s.source, name, "", "detached PersistentVolume %s from claim %s, which no pod can use until the "+
			"migration ends", s.source.Name, s.Claim), nil
	}
	if err := s.checkUnused(ctx, scheduled); errors.Is(err, ErrInUse) {
		return s.abandon(err), nil
	} else if err != nil {
		return nil, err
	}
	return s.enter(copying, "no pod uses claim %s", s.Claim), nil
}

// transfer runs the pod that copies, and then the pod that compares.
func (s *state) transfer(ctx context.Context) (*step, error) {
	switch {
	case s.sourceClaim == nil && s.source.Spec.ClaimRef != nil && s.source.Spec.ClaimRef.UID != "":
		return s.reserve(s.source, s.name("source"), "", "reserved PersistentVolume %s again", s.source.Name), nil
	case s.sourceClaim == nil:
		return s.create(s.newSourceClaim(), "claim"), nil
	case s.Phase == comparing && (s.targetClaim == nil || s.targetClaim.UID != s.TargetClaimUID || s.target == nil):
		return s.abandon(fmt.Errorf("claim %s, which held the copy, was deleted; fix: migrate again", s.name("target"))), nil
	case s.targetClaim == nil:
		return s.create(s.newTargetClaim(), "claim"), nil
	case s.sourceClaim.Status.Phase != corev1.ClaimBound:
		return wait("waiting for claim %s to be bound", s.sourceClaim.Name), nil
	}
	if next := s.runPod(ctx); next != nil {
		return next, nil
	}
	switch {
	case s.target == nil:
		return nil, fmt.Errorf("claim %s has no PersistentVolume", s.targetClaim.Name)
	case s.Phase == copying:
		s.Target, s.TargetPolicy, s.TargetClaimUID = s.target.Name, s.target.Spec.PersistentVolumeReclaimPolicy, s.targetClaim.UID
		return s.enter(comparing, "copied %s to PersistentVolume %s", s.progress(ctx), s.Target), nil
	case s.target.Spec.PersistentVolumeReclaimPolicy != retain:
		return s.setPolicy(s.target, retain), nil
	}
	return s.enter(swapping, "compared %s: the copy is equal to the source", s.progress(ctx)), nil
}

// swap gives the target to the claim's name.
func (s *state) swap(ctx context.Context) (*step, error) {
	if s.target == nil {
		return s.abandon(fmt.Errorf("PersistentVolume %s, which held the copy, was deleted; fix: migrate again", s.Target)), nil
	}
	if next := s.removeTemporary(); next != nil {
		return next, nil
	}
	if next, err := s.bind(ctx, s.target, s.source.Name, s.newMigratedClaim()); next != nil || err != nil {
		return next, err
	}
	if s.target.Spec.PersistentVolumeReclaimPolicy != s.TargetPolicy {
		return s.setPolicy(s.target, s.TargetPolicy), nil
	}
	next := s.enter(done, "%s", s.summary())
	next.last = true
	return next, nil
}

// restore gives the source back to the claim's name, and removes the record.
func (s *state) restore(ctx context.Context) (*step, error) {
	// A volume that existed before its claim may have someone else's data.
	keep := s.target != nil && (s.Phase == rollingBack ||
		s.targetClaim != nil && s.target.CreationTimestamp.Before(&s.targetClaim.CreationTimestamp))
	if keep && s.target.Spec.PersistentVolumeReclaimPolicy != retain {
		return s.setPolicy(s.target, retain), nil
	}
	if next := s.removeTemporary(); next != nil {
		return next, nil
	}
	if s.target != nil && names(s.target, s.Namespace, s.Claim) && s.target.Spec.ClaimRef.UID == "" {
		return s.reserve(s.target, s.name("target"), s.TargetClaimUID, "released PersistentVolume %s", s.Target), nil
	}
	replaced := ""
	if s.Phase == rollingBack {
		replaced = s.Target
	}
	if next, err := s.bind(ctx, s.source, replaced, s.newRestoredClaim()); next != nil || err != nil {
		return next, err
	}
	text := fmt.Sprintf("claim %s is bound to PersistentVolume %s again", s.Claim, s.source.Name)
	if s.target != nil && s.target.Spec.PersistentVolumeReclaimPolicy == retain {
		text += "\n" + retained(s.target.Name, "the copy and anything written to it")
	}
	next := write(func(ctx context.Context) error {
		delete(s.source.Labels, key)
		delete(s.source.Annotations, key)
		s.source.Spec.PersistentVolumeReclaimPolicy = s.SourcePolicy
		return s.Client.Update(ctx, s.source)
	}, "%s", text)
	if next.last = true; s.Failure != "" {
		next.fails = fmt.Errorf("the migration was canceled: %s", s.Failure)
	}
	return next, nil
}

// removeTemporary deletes the pods, and then their claims.
func (s *state) removeTemporary() *step {
	switch {
	case len(s.pods) > 0:
		return s.remove(&s.pods[0], "pod")
	case s.sourceClaim != nil:
		return s.remove(s.sourceClaim, "claim")
	case s.targetClaim != nil && s.Phase == swapping && s.target.Spec.PersistentVolumeReclaimPolicy != retain:
		return s.setPolicy(s.target, retain)
	case s.targetClaim != nil:
		return s.remove(s.targetClaim, "claim")
	}
	return nil
}

func (s *state) create(o client.Object, kind string) *step {
	return write(func(ctx context.Context) error { return client.IgnoreAlreadyExists(s.Client.Create(ctx, o)) },
		"created %s %s", kind, o.GetName())
}

// remove deletes an object unless it has changed since it was read, or waits for its deletion.
func (s *state) remove(o client.Object, kind string) *step {
	if o.GetDeletionTimestamp() != nil {
		return wait("waiting for the deletion of %s %s", kind, o.GetName())
	}
	return write(func(ctx context.Context) error {
		unchanged := client.Preconditions{UID: new(o.GetUID()), ResourceVersion: new(o.GetResourceVersion())}
		return client.IgnoreNotFound(s.Client.Delete(ctx, o, unchanged))
	}, "deleted %s %s", kind, o.GetName())
}

func (s *state) setPolicy(pv *corev1.PersistentVolume, policy corev1.PersistentVolumeReclaimPolicy) *step {
	return write(func(ctx context.Context) error {
		pv.Spec.PersistentVolumeReclaimPolicy = policy
		return s.Client.Update(ctx, pv)
	}, "set the reclaim policy of PersistentVolume %s to %s", pv.Name, policy)
}

func (s *state) summary() string {
	text := fmt.Sprintf("claim %s is migrated to class %s, and pods can use it again\n", s.Claim, s.Class)
	if class := s.claim.Spec.StorageClassName; class == nil || *class != s.Class {
		text += "Another client recreated the claim. It is bound to the copy, although its storageClassName differs. " +
			"If a pod does not start, delete it.\n"
	}
	return text + retained(s.source.Name, "the original data") + "\nTo roll back: " + s.command("--rollback "+s.source.Name)
}

func retained(pv, content string) string {
	return fmt.Sprintf("PersistentVolume %s is retained with %s; to delete it, see docs/use/migrating.md#delete-the-source", pv, content)
}
