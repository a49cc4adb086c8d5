package controller

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/internal/delivery"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/needs"
)

// ensureKeysNamespace creates the namespace for key backups, and its role bindings. They are not in
// the manifests, because an uninstall would then delete the keys.
func (c *controller) ensureKeysNamespace(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	objects := []client.Object{&corev1.Namespace{Name: v1alpha1.KeysNamespace}}
	objects = append(objects, c.keysBinding("remora-keys-reader", "remora-node"), c.keysBinding("remora-keys-writer", leaseName))
	for _, o := range objects {
		if err := client.IgnoreAlreadyExists(c.live.Create(ctx, o)); err != nil {
			return fmt.Errorf("set up namespace %s: %w", v1alpha1.KeysNamespace, err)
		}
	}
	// Only the deletion of classes depends on this role, so outdated RBAC rules must not stop failover.
	if err := c.live.Create(ctx, c.keysBinding("remora-tombstones-reader", "remora-webhook")); client.IgnoreAlreadyExists(err) != nil {
		c.cfg.Logger.Warn("cannot let the webhook list tombstones; apply the RBAC rules of this version", "err", err)
	}
	return nil
}

// keysBinding grants a ClusterRole in the keys namespace to one of Remora's service accounts.
func (c *controller) keysBinding(role, account string) *rbacv1.RoleBinding {
	return &rbacv1.RoleBinding{
		Namespace: v1alpha1.KeysNamespace, Name: c.cfg.Namespace + "-" + account,
		RoleRef:  rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: role},
		Subjects: []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Namespace: c.cfg.Namespace, Name: account}}}
}

// create creates an object. If that fails in the keys namespace, create recreates the namespace for
// the next attempt, in case it was deleted.
func (c *controller) create(ctx context.Context, o client.Object) error {
	// Validate strictly, because an outdated CRD would drop a Volume's source, and it would start empty.
	err := c.live.Create(ctx, o, client.FieldValidation(metav1.FieldValidationStrict))
	if o.GetNamespace() == v1alpha1.KeysNamespace && client.IgnoreAlreadyExists(err) != nil {
		return errors.Join(err, c.ensureKeysNamespace(ctx))
	}
	return err
}

func (c *controller) keepKey(ctx context.Context, o *v1alpha1.VolumeObject) error {
	var key corev1.Secret
	if err := c.live.Get(ctx, client.ObjectKey{Namespace: c.cfg.Namespace, Name: volume.KeySecret(o.ID())}, &key); err != nil {
		return err
	}
	key.ObjectMeta = metav1.ObjectMeta{
		Namespace: v1alpha1.KeysNamespace, Name: key.Name, Labels: key.Labels, Annotations: key.Annotations}
	return c.create(ctx, &key)
}

// loadIdentity reads the controller's secret, and creates it on first use.
func (c *controller) loadIdentity(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	const field = "seed"
	s := &corev1.Secret{Namespace: v1alpha1.KeysNamespace, Name: delivery.IdentitySecret,
		Data: map[string][]byte{field: []byte(rand.Text() + rand.Text())}}
	err := c.live.Create(ctx, s)
	if apierrors.IsAlreadyExists(err) {
		s.Data = nil
		err = c.live.Get(ctx, client.ObjectKeyFromObject(s), s)
	}
	if err == nil && len(s.Data[field]) == 0 {
		err = errors.New("it has no seed; fix: delete it")
	}
	if err != nil {
		return fmt.Errorf("create or read the Secret %s/%s: %w", s.Namespace, s.Name, err)
	}
	c.identity = delivery.NewIdentity(s.Data[field])
	return nil
}

// dropKey deletes a volume's key and then its tombstone, as the last step of deleting the volume.
func (c *controller) dropKey(ctx context.Context, record *corev1.ConfigMap) error {
	t, err := volume.ParseTombstone(record)
	if err != nil {
		return err
	}
	// The rules do not see Snapshots, which are the only record if an older release took them through
	// another class than the Volume's.
	var snapshots v1alpha1.List[v1alpha1.Snapshot]
	if err := c.live.List(ctx, &snapshots, client.InNamespace(t.Volume.Namespace)); err != nil && !apimeta.IsNoMatchError(err) {
		return err
	}
	if need, keep := needs.Derive(needs.Objects{Snapshots: snapshots.Items}).Key(t.Volume.ID()); keep {
		c.recordEvent(ctx, record, rules.KeyKept(t.Volume, need))
		return c.live.Delete(ctx, record)
	}
	for _, namespace := range []string{c.cfg.Namespace, v1alpha1.KeysNamespace} {
		var key corev1.Secret
		err := c.live.Get(ctx, client.ObjectKey{Namespace: namespace, Name: volume.KeySecret(t.Volume.ID())}, &key)
		if err == nil && key.Labels[volume.LabelKeyNamespace] == t.Volume.Namespace {
			err = c.live.Delete(ctx, &key)
		}
		if client.IgnoreNotFound(err) != nil {
			return err
		}
	}
	return c.live.Delete(ctx, record)
}
