package migration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/rand"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// begin checks a request and writes the record. It returns nil if the claim is already migrated.
func (m *Migration) begin(ctx context.Context, r Request) (*state, error) {
	s := &state{Migration: m, ID: rand.String(5), Phase: fencing, Class: r.Class, Size: r.Size, Image: r.Image, Node: r.Node}
	var err error
	if s.claim, s.source, err = m.boundClaim(ctx); err != nil {
		return nil, refusal(err)
	}
	if s.source.Spec.StorageClassName == r.Class {
		m.print("claim %s already has a volume of class %s", m.Claim, r.Class)
		return nil, nil
	}
	s.Original, s.SourcePolicy = withoutBinding(s.claim), s.source.Spec.PersistentVolumeReclaimPolicy
	for _, check := range []func(context.Context) error{m.checkPermissions, s.checkReplaceable, s.chooseSize, s.checkClass,
		s.chooseImage, s.checkAdmission, s.chooseLevel} {
		if err := check(ctx); err != nil {
			return nil, refusal(err)
		}
	}
	s.source.Spec.PersistentVolumeReclaimPolicy = retain
	if err := s.save(ctx); err != nil {
		return nil, fmt.Errorf("update PersistentVolume %s: %w", s.source.Name, err)
	}
	m.print("migrating claim %s to class %s, with size %s; PersistentVolume %s is retained", m.Claim, s.Class, &s.Size, s.source.Name)
	return s, nil
}

// beginRollback checks a rollback and records it. It returns nil if the claim already has that source.
func (m *Migration) beginRollback(ctx context.Context, source string) (*state, error) {
	claim, target, err := m.boundClaim(ctx)
	if err != nil {
		return nil, refusal(err)
	} else if target.Name == source {
		m.print("claim %s is already bound to PersistentVolume %s", m.Claim, source)
		return nil, nil
	}
	all, err := m.records(ctx, func(r *record) bool { return r.Target == target.Name })
	all = slices.DeleteFunc(all, func(s *state) bool { // the source may have been reused or deleted
		return !names(s.source, m.Namespace, s.name("source")) || s.source.DeletionTimestamp != nil ||
			s.source.Spec.PersistentVolumeReclaimPolicy != retain
	})
	i := slices.IndexFunc(all, func(s *state) bool { return s.source.Name == source })
	switch {
	case err != nil:
		return nil, err
	case len(all) == 0:
		return nil, refusal(fmt.Errorf("claim %s has no retained source to roll back to; fix: migrate it to another class with --to", m.Claim))
	case i < 0:
		return nil, refusal(fmt.Errorf("--rollback %s: claim %s was not migrated from that PersistentVolume; allowed: %s",
			source, m.Claim, all[0].source.Name))
	}
	s := all[i]
	s.claim, s.target, s.Phase = claim, target, rollingBack
	for _, check := range []func(context.Context) error{m.checkPermissions, s.checkReplaceable} {
		if err := check(ctx); err != nil {
			return nil, refusal(err)
		}
	}
	if err := s.save(ctx); err != nil {
		return nil, fmt.Errorf("update PersistentVolume %s: %w", source, err)
	}
	m.print("rolling claim %s back to PersistentVolume %s", m.Claim, source)
	return s, nil
}

func refusal(err error) error { return fmt.Errorf("%w\nNothing was changed", err) }

const askForPermissions = "fix: use an administrator's kubeconfig, or get the permissions in docs/use/migrating.md#requirements"

func explainForbidden(err error) error {
	if apierrors.IsForbidden(err) {
		return fmt.Errorf("%w; %s", err, askForPermissions)
	}
	return err
}

func (m *Migration) boundClaim(ctx context.Context) (*corev1.PersistentVolumeClaim, *corev1.PersistentVolume, error) {
	c, err := get[corev1.PersistentVolumeClaim](ctx, m.Client, m.Namespace, m.Claim)
	if err != nil {
		return nil, nil, err
	} else if c == nil {
		return nil, nil, fmt.Errorf("namespace %s has no claim %s; fix: choose one from kubectl get pvc -A", m.Namespace, m.Claim)
	}
	pv, err := get[corev1.PersistentVolume](ctx, m.Client, "", c.Spec.VolumeName)
	switch {
	case err != nil:
		return nil, nil, err
	case c.Status.Phase == corev1.ClaimLost: // its data may be recoverable
		return nil, nil, fmt.Errorf("claim %s has lost its PersistentVolume %s; fix: restore that volume or its claimRef",
			m.Claim, c.Spec.VolumeName)
	case pv == nil || c.Status.Phase != corev1.ClaimBound || pv.Spec.ClaimRef == nil || pv.Spec.ClaimRef.UID != c.UID:
		return nil, nil, fmt.Errorf("claim %s is not bound, so it has no data to migrate; fix: recreate it with the new "+
			"storageClassName", m.Claim)
	case c.DeletionTimestamp != nil || pv.DeletionTimestamp != nil:
		return nil, nil, fmt.Errorf("claim %s or its PersistentVolume %s is being deleted", m.Claim, pv.Name)
	}
	return c, pv, nil
}

// checkPermissions keeps a migration from stopping halfway for want of a permission.
func (m *Migration) checkPermissions(ctx context.Context) error {
	var missing []string
	for _, need := range []struct{ namespace, resource, verbs string }{
		{"", "persistentvolumes", "update"},
		{m.Namespace, "persistentvolumeclaims", "create patch delete"},
		{m.Namespace, "pods", "list create delete"},
	} {
		for verb := range strings.FieldsSeq(need.verbs) {
			review := &authorizationv1.SelfSubjectAccessReview{Spec: authorizationv1.SelfSubjectAccessReviewSpec{
				ResourceAttributes: &authorizationv1.ResourceAttributes{Namespace: need.namespace, Resource: need.resource, Verb: verb}}}
			if err := m.Client.Create(ctx, review); err != nil {
				return err
			} else if !review.Status.Allowed {
				missing = append(missing, verb+" "+need.resource)
			}
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("you may not %s; %s", strings.Join(missing, ", "), askForPermissions)
	}
	return nil
}

func (s *state) chooseSize(context.Context) error {
	request := s.claim.Spec.Resources.Requests.Storage()
	switch {
	case s.Size.IsZero() && s.source.Spec.Capacity.Storage().Cmp(*request) > 0:
		s.Size = *s.source.Spec.Capacity.Storage()
	case s.Size.IsZero():
		s.Size = *request
	case s.Size.Cmp(*request) < 0:
		return fmt.Errorf("--size %s is too small, because claim %s requests %s; fix: use at least %[3]s", &s.Size, s.Claim, request)
	}
	return nil
}

func (s *state) checkClass(ctx context.Context) error {
	class, err := get[storagev1.StorageClass](ctx, s.Client, "", s.Class)
	switch {
	case err != nil:
		return err
	case class == nil:
		return fmt.Errorf("--to %s: there is no such StorageClass; fix: choose one from kubectl get storageclasses", s.Class)
	case pvc.ReadOnly(&s.claim.Spec):
		return fmt.Errorf("claim %s has the access mode ReadOnlyMany, so a copy could not be written; allowed: ReadWriteOnce, "+
			"ReadWriteOncePod, ReadWriteMany; fix: create a new claim from the data's origin", s.Claim)
	case class.Provisioner == pvc.Driver && pvc.Shared(&s.claim.Spec) && class.Parameters[spec.ParameterSharing] == "":
		return fmt.Errorf("--to %s: the class does not allow the claim's access mode ReadWriteMany; fix: use --to remora-shared, "+
			"or another class with the parameter %s", s.Class, spec.ParameterSharing)
	case class.Provisioner == "kubernetes.io/no-provisioner":
		if err := s.checkStaticVolumes(ctx); err != nil {
			return err
		}
	}
	if class.Provisioner != pvc.Driver && !pvc.Ours(s.source) {
		return nil
	}
	namespace, err := get[corev1.Namespace](ctx, s.Client, "", s.Namespace)
	if err == nil && (namespace == nil || namespace.Labels[spec.Domain+"/injection"] != "enabled") {
		return fmt.Errorf("namespace %s has not opted in, so its pods would get no sidecar to serve the claim; fix: kubectl "+
			"label --overwrite namespace %[1]s %s/injection=enabled", s.Namespace, spec.Domain)
	}
	return err
}

func (s *state) checkStaticVolumes(ctx context.Context) error {
	var all corev1.PersistentVolumeList
	if err := s.Client.List(ctx, &all); err != nil {
		return err
	}
	if !slices.ContainsFunc(all.Items, func(pv corev1.PersistentVolume) bool {
		raw := pv.Spec.VolumeMode != nil && *pv.Spec.VolumeMode == corev1.PersistentVolumeBlock
		return pv.Spec.StorageClassName == s.Class && pv.Spec.ClaimRef == nil && raw == pvc.Raw(&s.claim.Spec) &&
			pv.Spec.Capacity.Storage().Cmp(s.Size) >= 0
	}) {
		return fmt.Errorf("--to %s: the class has no available PersistentVolume of at least %s with the claim's volumeMode; "+
			"fix: create one, or lower --size", s.Class, &s.Size)
	}
	return nil
}

// chooseImage defaults to the image of the node plugin, which every node has.
func (s *state) chooseImage(ctx context.Context) error {
	if s.Image != "" {
		return nil
	}
	namespace, err := s.System(ctx)
	var plugin appsv1.DaemonSet
	if err == nil {
		err = s.Client.Get(ctx, client.ObjectKey{Namespace: namespace, Name: "remora-node"}, &plugin)
	}
	if err != nil {
		return fmt.Errorf("cannot find Remora's image: %w; fix: name it with --image", err)
	}
	s.Image = plugin.Spec.Template.Spec.Containers[0].Image
	return nil
}

// checkAdmission lets the API server check the temporary objects against quotas and policies.
func (s *state) checkAdmission(ctx context.Context) error {
	if s.Node != "" {
		if node, err := get[corev1.Node](ctx, s.Client, "", s.Node); err == nil && node == nil {
			return fmt.Errorf("--node %s: there is no such node; fix: choose one from kubectl get nodes", s.Node)
		}
	}
	for _, o := range []client.Object{s.newSourceClaim(), s.newTargetClaim(), s.newPod()} {
		switch err := s.Client.Create(ctx, o, client.DryRunAll); {
		case err == nil:
		case strings.Contains(err.Error(), "violates PodSecurity"):
			return errors.New("the namespace forbids pods that run as root, which the copy needs to keep the owners of files; " +
				"fix: until the migration has ended, kubectl label --overwrite namespace " + s.Namespace +
				" pod-security.kubernetes.io/enforce=baseline")
		default:
			return fmt.Errorf("%w; fix: let the namespace have two more claims and a pod (docs/use/migrating.md#requirements)", err)
		}
	}
	return nil
}

// chooseLevel lets the pods read files of any SELinux level. The kubelet does not relabel a read-only
// volume, so its files keep the level of their last pod. If the cluster assigns or restricts levels, as
// OpenShift does, all pods of the namespace are assumed to have the same.
func (s *state) chooseLevel(ctx context.Context) error {
	pod := s.newPod()
	if err := s.Client.Create(ctx, pod, client.DryRunAll); err != nil || levelOf(pod) != "" {
		return err
	}
	if s.Level = allCategories; s.Client.Create(ctx, s.newPod(), client.DryRunAll) != nil {
		s.Level = ""
	}
	return nil
}
