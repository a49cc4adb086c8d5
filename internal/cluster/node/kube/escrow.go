package kube

import (
	"context"
	"errors"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/volume"
)

const fieldShare = "share"

// EscrowVersion returns the Version of the Escrows that Escrow returns now.
func (k Keys) EscrowVersion(ctx context.Context) (volumekey.Version, error) {
	return k.service.Latest(ctx)
}

// Escrow reads the key of a volume, and returns what a node should keep of it.
func (k Keys) Escrow(ctx context.Context, v v1alpha1.Volume, node string) (volumekey.Escrow, error) {
	key, err := k.Key(ctx, v)
	if err == nil {
		err = checkKey(v, key)
	}
	if err != nil {
		return volumekey.Escrow{}, err
	}
	return k.service.Escrow(ctx, k.secretOf(v), v.KeyID, key, node)
}

// Recover recreates the lost Secret of a key from a node's Escrow. If that takes the share of another node,
// it returns ErrNotFound until that node has offered its share. With offer, it offers this node's.
func (k Keys) Recover(ctx context.Context, v v1alpha1.Volume, e volumekey.Escrow, offer bool) (err error) {
	var key []byte
	if secret := k.secretOf(v); e.Wrapped != "" {
		secret.Data = e.Data()
		key, err = k.service.Read(ctx, secret)
	} else {
		key, err = k.combine(ctx, v, e, offer)
	}
	if err == nil {
		err = checkKey(v, key)
	}
	if err == nil {
		_, err = k.Make(ctx, v, key)
	}
	return err
}

func (k Keys) combine(ctx context.Context, v v1alpha1.Volume, e volumekey.Escrow, offer bool) ([]byte, error) {
	own, err := e.OwnShare()
	if err != nil {
		return nil, fmt.Errorf("%w, and this node has no intact share of it", ErrNotFound)
	}
	secrets, name := k.Client.core.Secrets(k.Namespace), volume.KeyShareSecret(v.UID)
	offered, err := classify(secrets.Get(ctx, name, metav1.GetOptions{}))
	if errors.Is(err, ErrNotFound) && offer {
		offered = k.secretOf(v)
		offered.Name, offered.Data = name, map[string][]byte{fieldShare: own}
		if offered, err = classify(secrets.Create(ctx, offered, metav1.CreateOptions{})); errors.Is(err, ErrConflict) {
			offered, err = classify(secrets.Get(ctx, name, metav1.GetOptions{}))
		}
	}
	if err != nil {
		return nil, err
	}
	key, err := volumekey.Combine(own, offered.Data[fieldShare])
	if errors.Is(err, volumekey.ErrSameShare) {
		return nil, fmt.Errorf("%w, and no second node has supplied its share of it yet", ErrNotFound)
	} else if err != nil {
		return nil, fmt.Errorf("secret %s/%s: %w; fix: delete that Secret", k.Namespace, name, err)
	}
	return key, nil
}

func checkKey(v v1alpha1.Volume, key []byte) error {
	keys, err := seal.New(key, "")
	if err == nil && keys.ID() != v.KeyID {
		err = fmt.Errorf("the key has the ID %s, but Volume %s/%s is encrypted with key %s", keys.ID(), v.Namespace, v.Name, v.KeyID)
	}
	return err
}
