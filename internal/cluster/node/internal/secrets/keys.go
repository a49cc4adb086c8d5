package secrets

import (
	"context"
	"encoding/hex"
	"fmt"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/internal/delivery"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/sidecar/podsocket"
)

// unwrap returns the key in an entry.
func (in *Inbox) unwrap(ctx context.Context, item delivery.Item, e delivery.Entry, err error) (key []byte, _ error) {
	_, namespace, id := item.Split()
	secret := volumekey.NewSecret(in.cfg.Namespace, namespace, id)
	if err == nil {
		secret.Data, err = in.open(item, e)
	}
	if err == nil && secret.Data == nil {
		err = ErrNotDelivered
	}
	if err != nil {
		return nil, fmt.Errorf("get the key of volume %s: %w", id, err)
	}
	return in.cfg.Service.Read(ctx, secret)
}

// Key returns the key of a volume, or kube.ErrNotFound if its Secrets are lost or it is new.
func (in *Inbox) Key(ctx context.Context, v v1alpha1.Volume) ([]byte, error) {
	item := delivery.Key.Of(v.Namespace, v.UID)
	if _, found := in.entry(item); !found && v.KeyID == "" && v.Phase == v1alpha1.VolumePending {
		return nil, kube.ErrNotFound
	}
	e, err := in.await(ctx, item, "", func(delivery.Entry) bool { return true })
	return in.unwrap(ctx, item, e, err)
}

// Make has the controller store the key of a new volume, and returns it. If the volume already has a key, Make
// returns the existing key.
func (in *Inbox) Make(ctx context.Context, v v1alpha1.Volume, key []byte) ([]byte, error) {
	item := delivery.Offer.Of(v.Namespace, v.UID)
	e, err := in.ask(ctx, item, delivery.Request{Volume: v.Name}, volumekey.Plain(key))
	if err == nil && e.Outcome == delivery.Missing { // the controller's key has changed
		err = ErrNotDelivered
	}
	return in.unwrap(ctx, item, e, err)
}

// SourceKey returns the key of the volume from which the named one is restored, or podsocket.ErrRefused.
func (in *Inbox) SourceKey(ctx context.Context, namespace, name string, source podsocket.Source) ([]byte, error) {
	item := delivery.SourceKey.Of(namespace, source.ID)
	e, found := in.entry(item)
	var err error
	if !found || !e.Succeeded() {
		e, err = in.ask(ctx, item, delivery.Request{Volume: name, Wrapped: source.Wrapped}, nil)
	}
	if err == nil && e.Outcome == delivery.Refused {
		return nil, podsocket.Refusef("%s", e.Message)
	}
	return in.unwrap(ctx, item, e, err)
}

// Lost reports whether the controller has found that the Secrets of a volume's key are missing.
func (in *Inbox) Lost(v v1alpha1.Volume) bool {
	key, _ := in.entry(delivery.Key.Of(v.Namespace, v.UID))
	share, _ := in.entry(delivery.Share.Of(v.Namespace, v.UID))
	return key.Outcome == delivery.Missing || share.Outcome == delivery.Missing
}

// Restore offers the controller a volume's key, or the node's Escrow if key is nil. It returns kube.ErrNotFound
// while the key has no Secret, and reports whether this offer has created it.
func (in *Inbox) Restore(ctx context.Context, v v1alpha1.Volume, key []byte, escrow volumekey.Escrow) (created bool, _ error) {
	var offer delivery.Data
	switch share, corrupt := escrow.OwnShare(); {
	case key != nil:
		offer = volumekey.Plain(key)
	case escrow.KeyID != v.KeyID:
	case corrupt == nil:
		offer = delivery.Data{delivery.FieldShare: share}
	default:
		offer = escrow.Data()
	}
	item := delivery.Offer.Of(v.Namespace, v.UID)
	e, err := in.ask(ctx, item, delivery.Request{Volume: v.Name, KeyID: v.KeyID}, offer)
	if err == nil {
		_, err = in.open(item, e)
	}
	if err != nil {
		return false, fmt.Errorf("restore the key of Volume %s: %w", v.Name, err)
	}
	return e.Outcome == delivery.Stored, nil
}

// EscrowVersion returns the Version of the Escrows that Escrow returns now.
func (in *Inbox) EscrowVersion(ctx context.Context) (volumekey.Version, error) {
	return in.cfg.Service.Latest(ctx)
}

// Escrow returns what the node should keep of a volume's key, or kube.ErrNotFound if it has got neither the key
// nor a share.
func (in *Inbox) Escrow(ctx context.Context, v v1alpha1.Volume) (volumekey.Escrow, error) {
	if _, found := in.entry(delivery.Key.Of(v.Namespace, v.UID)); found {
		key, err := in.Key(ctx, v)
		if err == nil && !volumekey.Matches(key, v.KeyID) {
			err = fmt.Errorf("the Secret of Volume %s/%s has another key than %s", v.Namespace, v.Name, v.KeyID)
		}
		if err != nil {
			return volumekey.Escrow{}, err
		}
		return in.cfg.Service.Escrow(ctx, volumekey.NewSecret(in.cfg.Namespace, v.Namespace, v.UID), v.KeyID, key, in.cfg.Node)
	} else if in.cfg.Service.Wraps() { // only the replicas keep the wrapped key
		return volumekey.Escrow{}, nil
	}
	item := delivery.Share.Of(v.Namespace, v.UID)
	e, found := in.entry(item)
	if !found {
		return volumekey.Escrow{}, kube.ErrNotFound
	}
	data, err := in.open(item, e)
	return volumekey.Escrow{KeyID: v.KeyID, Share: hex.EncodeToString(data[delivery.FieldShare])}, err
}
