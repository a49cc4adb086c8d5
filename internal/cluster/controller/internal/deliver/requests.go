package deliver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/internal/delivery"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// respond adds the responses to a node's requests, which are untrusted. It reports whether any must be retried.
func (j *job) respond(ctx context.Context, requests map[delivery.Item]delivery.Request, before, next map[delivery.Item]delivery.Entry,
) (unanswered bool, first error) {
	var fresh, failed []delivery.Item
	for item, r := range requests {
		if kind, _, _ := item.Split(); kind != delivery.Offer && kind != delivery.SourceKey {
			continue
		}
		if e := before[item]; e.Request != r.ID || r.ID == "" {
			fresh = append(fresh, item)
		} else if next[item] = e; !e.Succeeded() {
			failed = append(failed, item)
		}
	}
	due := append(fresh, failed...)
	for _, item := range due[:min(len(due), maxRequests)] {
		e, err := j.examine(ctx, item, requests[item])
		if errors.Is(err, volumekey.ErrService) {
			e = delivery.Entry{Outcome: delivery.ServiceFailure, Message: err.Error()}
		} else if err != nil {
			first = cmp.Or(first, fmt.Errorf("respond to %s: %w", item, err))
			continue
		}
		if e.Outcome == delivery.NotGranted && before[item].Request != requests[item].ID {
			j.Refusals.Inc()
		}
		e.Request = requests[item].ID
		next[item], unanswered = e, unanswered || !e.Succeeded()
	}
	return unanswered || len(due) > maxRequests, first
}

func (j *job) notGranted(format string, args ...any) (delivery.Entry, error) {
	return delivery.Entry{Outcome: delivery.NotGranted, Message: "node " + j.node + " has no grant " + fmt.Sprintf(format, args...)}, nil
}

func (j *job) examine(ctx context.Context, item delivery.Item, r delivery.Request) (delivery.Entry, error) {
	kind, namespace, id := item.Split()
	if len(validation.IsDNS1123Label(namespace))+len(validation.IsDNS1123Label(id))+len(validation.IsDNS1123Subdomain(r.Volume)) > 0 {
		return delivery.Entry{Outcome: delivery.Refused, Message: "the request has an invalid name"}, nil
	}
	o := &v1alpha1.VolumeObject{}
	if err := j.Live.Get(ctx, client.ObjectKey{Namespace: namespace, Name: r.Volume}, o); client.IgnoreNotFound(err) != nil {
		return delivery.Entry{}, err
	} else if kind == delivery.SourceKey {
		return j.sourceKey(ctx, item, r, o)
	} else if err != nil || o.ID() != id || volume.Proposed(o) {
		o = nil
	}
	return j.acceptOffer(ctx, item, r, o)
}

var volumeID = regexp.MustCompile(`^(copy-)?[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// mayRestore reports whether a restore from a source may need the key with an ID. Only the tenant's inventory
// resolves a name, so a source that is given by name may be any volume of the namespace.
func mayRestore(from, id string) bool {
	source, err := spec.ParseFrom(from)
	return from != "" && err == nil && (source.Volume == id || !volumeID.MatchString(source.Volume))
}

// sourceKey responds with the key of the volume that o is restored from.
func (j *job) sourceKey(ctx context.Context, item delivery.Item, r delivery.Request, o *v1alpha1.VolumeObject) (delivery.Entry, error) {
	_, namespace, id := item.Split()
	if volume.Proposed(o) || !slices.Contains(rules.ContentNodes(o), j.node) || !mayRestore(o.Status.Grants.From, id) {
		return j.notGranted("to restore Volume %s from volume %s", r.Volume, id)
	}
	secret, err := j.keySecret(ctx, id)
	switch {
	case err != nil:
		return delivery.Entry{}, err
	case secret.Name == "":
		return j.recoverSourceKey(ctx, item, r)
	case secret.Labels[volume.LabelKeyNamespace] != namespace:
		return otherTenant(secret, namespace), nil
	case volume.ActivityOf(o).Origin.Volume != id && !j.inherited(ctx, secret, namespace, id): // a dataSource has been checked
		return delivery.Entry{Outcome: delivery.Refused, Message: volume.NotInherited(namespace, "volume "+id).Error()}, nil
	}
	return j.entryOf(item, secret)
}

// inherited reports whether a namespace may use a key. A key that is older than the namespace belongs to an
// earlier one with its name, unless an administrator has recovered the volume.
func (j *job) inherited(ctx context.Context, secret *corev1.Secret, name, id string) bool {
	namespace := j.all.Tenants[name]
	if namespace == nil || volume.Inherits(namespace) {
		return namespace != nil
	}
	var backup corev1.Secret
	_ = j.Cached.Get(ctx, client.ObjectKey{Namespace: v1alpha1.KeysNamespace, Name: secret.Name}, &backup) // it may be missing
	older := func(s *corev1.Secret) bool {
		return s.Name != "" && s.CreationTimestamp.Before(&namespace.CreationTimestamp)
	}
	return !older(secret) && !older(&backup) ||
		slices.ContainsFunc(j.all.Volumes, func(o *v1alpha1.VolumeObject) bool { return o.Namespace == name && o.ID() == id })
}

// recoverSourceKey decrypts the key of another cluster's volume. The recovery key stays with the controller.
func (j *job) recoverSourceKey(ctx context.Context, item delivery.Item, r delivery.Request) (delivery.Entry, error) {
	_, namespace, id := item.Split()
	var files corev1.Secret
	if err := j.Live.Get(ctx, client.ObjectKey{Namespace: j.Namespace, Name: recoverykey.Secret}, &files); client.IgnoreNotFound(err) != nil {
		return delivery.Entry{}, err
	}
	key, err := recoverykey.UnwrapAny(files.Data, namespace, id, r.Wrapped)
	if err != nil {
		return delivery.Entry{Outcome: delivery.Refused, Message: err.Error()}, nil
	}
	secret := volumekey.NewSecret("", namespace, id)
	if err := j.Keys.Write(ctx, secret, key); err != nil {
		return delivery.Entry{}, err
	}
	return j.entryOf(item, secret)
}

// acceptOffer stores an offered key, unless the volume has one. o is nil if the Volume is lost.
func (j *job) acceptOffer(ctx context.Context, item delivery.Item, r delivery.Request, o *v1alpha1.VolumeObject) (e delivery.Entry, _ error) {
	_, namespace, id := item.Split()
	if o != nil && !volume.Granted(o, j.node) && volume.KeyHolder(o) != j.node {
		return j.notGranted("for Volume %s", r.Volume)
	}
	entitled := o != nil && slices.Contains(volume.KeyNodes(o), j.node)
	secret, err := j.keySecret(ctx, id)
	if err != nil {
		return e, err
	} else if secret.Name == "" {
		keyID := r.KeyID
		if o != nil {
			keyID = cmp.Or(o.Status.KeyID, keyID)
		}
		if !entitled && (keyID == "" || o != nil && o.Status.KeyID == "") {
			return j.notGranted("to choose the key of Volume %s", r.Volume)
		}
		if secret, err = j.storeKey(ctx, item, r, keyID, o == nil); secret == nil {
			return delivery.Entry{Outcome: delivery.Missing}, err
		}
		e.Outcome = delivery.Stored
	}
	if secret.Labels[volume.LabelKeyNamespace] != namespace {
		return otherTenant(secret, namespace), nil
	} else if entitled {
		e.Data, err = delivery.Encrypt(j.recipient, j.node, item, secret.Data)
	}
	return e, err
}

// storeKey creates the Secret for an offer. It returns nil if the offers do not yield the key with keyID.
func (j *job) storeKey(ctx context.Context, item delivery.Item, r delivery.Request, keyID string, lost bool) (*corev1.Secret, error) {
	_, namespace, id := item.Split()
	secret := volumekey.NewSecret(j.Namespace, namespace, id)
	secret.Annotations = map[string]string{"remora.dev/volume": namespace + "/" + r.Volume}
	key, err := j.offeredKey(ctx, item, r, keyID)
	if key == nil {
		return nil, err
	}
	if lost { // otherwise a node could choose the key of any new volume, under a wrong name
		var all v1alpha1.VolumeObjectList
		if err := j.Live.List(ctx, &all); err != nil || slices.ContainsFunc(all.Items, func(o v1alpha1.VolumeObject) bool {
			return o.ID() == id && !(volume.Proposed(&o) && volume.IsRevived(&o))
		}) {
			return nil, err
		}
	}
	if err := j.Keys.Write(ctx, secret, key); err != nil {
		return nil, err
	} else if err := j.Live.Create(ctx, secret); err != nil {
		return nil, err
	}
	return secret, nil
}

// offeredKey returns the key that a node offers, or that its share yields with that of another node. It
// returns nil unless the key has the given ID, or that is empty.
func (j *job) offeredKey(ctx context.Context, item delivery.Item, r delivery.Request, keyID string) ([]byte, error) {
	own, err := delivery.Decrypt(j.Identity.Offers, j.node, item, r.Offer)
	if err != nil { // the node has nothing to offer, or has yet to see the controller's new key
		return nil, nil
	}
	if own[delivery.FieldShare] == nil {
		_, namespace, id := item.Split()
		secret := volumekey.NewSecret(j.Namespace, namespace, id)
		secret.Data = own
		key, err := j.Keys.Read(ctx, secret)
		if err != nil || !volumekey.Matches(key, keyID) {
			return nil, err
		}
		return key, nil
	}
	for _, node := range slices.Sorted(maps.Keys(j.all.byNode)) {
		var m corev1.ConfigMap
		if j.Cached.Get(ctx, client.ObjectKey{Namespace: j.Namespace, Name: delivery.RequestsName(node)}, &m) != nil {
			continue
		}
		other, _ := delivery.Decrypt(j.Identity.Offers, node, item, delivery.Parse[delivery.Requests](&m).Items[item].Offer)
		if key, err := volumekey.Combine(own[delivery.FieldShare], other[delivery.FieldShare]); err == nil && keyID != "" && volumekey.Matches(key, keyID) {
			return key, nil
		}
	}
	return nil, nil
}
