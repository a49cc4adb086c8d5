package kube

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/volume"
)

// Keys stores the encryption keys of volumes as Secrets in a namespace that tenants cannot read.
type Keys struct {
	Client    *Client
	Namespace string
	Fallback  string // optional namespace with backup keys that survive an uninstall

	service *volumekey.Service
}

// WithService returns Keys that a key service wraps, if cfg names one. It sends no request.
func (k Keys) WithService(cfg volumekey.Config) (_ Keys, err error) {
	k.service, err = volumekey.New(cfg)
	return k, err
}

// Key returns the key of a volume, or ErrNotFound.
func (k Keys) Key(ctx context.Context, v v1alpha1.Volume) ([]byte, error) {
	s, err := classify(k.Client.core.Secrets(k.Namespace).Get(ctx, volume.KeySecret(v.UID), metav1.GetOptions{}))
	if errors.Is(err, ErrNotFound) && v.KeyID != "" && k.Fallback != "" {
		k.Namespace, k.Fallback = k.Fallback, ""
		return k.Key(ctx, v)
	}
	if err != nil {
		return nil, err
	}
	if s.Labels[volume.LabelKeyNamespace] != v.Namespace {
		return nil, fmt.Errorf("secret %s/%s belongs to namespace %q, not to %q", k.Namespace, s.Name, s.Labels[volume.LabelKeyNamespace], v.Namespace)
	}
	return k.service.Read(ctx, s)
}

// ParseKey decodes a key that FormatKey encoded. The sidecar validates the key's length.
func ParseKey(text []byte) ([]byte, error) { return volumekey.Parse(text) }

// FormatKey encodes a key for storage.
func FormatKey(key []byte) []byte { return volumekey.Format(key) }

// Make stores the key of a new volume and returns it. If the volume already has a key, Make returns
// the existing key.
func (k Keys) Make(ctx context.Context, v v1alpha1.Volume, key []byte) ([]byte, error) {
	s := k.secretOf(v)
	if err := k.service.Write(ctx, s, key); err != nil {
		return nil, err
	}
	_, err := classify(k.Client.core.Secrets(k.Namespace).Create(ctx, s, metav1.CreateOptions{}))
	if err != nil && !errors.Is(err, ErrConflict) {
		return nil, err
	}
	return k.Key(ctx, v)
}

// secretOf returns the Secret for the key of a volume, without data.
func (k Keys) secretOf(v v1alpha1.Volume) *corev1.Secret {
	return &corev1.Secret{Type: "remora.dev/volume-key", ObjectMeta: metav1.ObjectMeta{
		Name: volume.KeySecret(v.UID), Namespace: k.Namespace, Labels: map[string]string{volume.LabelKeyNamespace: v.Namespace},
		Annotations: map[string]string{"remora.dev/volume": v.Namespace + "/" + v.Name}}}
}
