package simulation

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/volume"
)

const transitKey = "transit/remora"

// keyService is a transit engine. Its ciphertext is the plaintext, prefixed with a version.
type keyService struct {
	enabled             bool // Remora is configured to use it
	version, minVersion int
}

func (k *keyService) transit(_ context.Context, operation, value string) (string, error) {
	if operation == "encrypt" {
		return "vault:v" + strconv.Itoa(k.version) + ":" + value, nil
	}
	text, plain, _ := strings.Cut(strings.TrimPrefix(value, "vault:v"), ":")
	if version, _ := strconv.Atoi(text); version < k.minVersion {
		return "", fmt.Errorf("%w: version %d has been retired", volumekey.ErrService, version)
	}
	return plain, nil
}

// client returns a client that never fails, or nil if the service is not enabled.
func (k *keyService) client() *volumekey.Service {
	if !k.enabled {
		return nil
	}
	return volumekey.NewInProcess(transitKey, k.transit)
}

// checkKeyService returns an error during an outage of the key service.
func (w *world) checkKeyService() error {
	if w.keyService.enabled && time.Now().Before(w.faults.keyServiceDown) {
		w.count("effect: the key service refuses a request")
		return fmt.Errorf("%w: sealed", volumekey.ErrService)
	}
	return nil
}

// keys returns the controller's client of the key service.
func (c *incarnation) keys() *volumekey.Service {
	if !c.w.keyService.enabled {
		return nil
	}
	return volumekey.NewInProcess(transitKey, func(ctx context.Context, operation, value string) (string, error) {
		if err := c.await(ctx, operation, 0); err != nil {
			return "", err
		}
		if err := c.w.checkKeyService(); err != nil {
			return "", err
		}
		return c.w.keyService.transit(ctx, operation, value)
	})
}

var errNoKey = errors.New("no Secret has the key")

// keySecret returns the Secret from which a node plugin would read a volume's key, or nil.
func keySecret(s store, id string) *corev1.Secret {
	if secret := find[*corev1.Secret](s, system, volume.KeySecret(id)); secret != nil {
		return secret
	}
	return find[*corev1.Secret](s, v1alpha1.KeysNamespace, volume.KeySecret(id))
}

// storedKey returns a volume's key as the cluster has it now.
func (w *world) storedKey(id string) ([]byte, error) {
	secret := keySecret(w.api.objects, id)
	if secret == nil {
		return nil, fmt.Errorf("%w of volume %s", errNoKey, id)
	}
	key, err := w.keyService.client().Read(w.ctx, secret)
	if err != nil {
		return nil, fmt.Errorf("unwrap the key of volume %s: %w", id, err)
	}
	return key, nil
}

// storeKey creates the Secret of a volume's key, like a node plugin.
func (w *world) storeKey(o *v1alpha1.VolumeObject, key []byte) {
	w.storeKeyWith(w.keyService.client(), o, key)
}

// storeKeyWith is storeKey with a given key service, which may be nil.
func (w *world) storeKeyWith(service *volumekey.Service, o *v1alpha1.VolumeObject, key []byte) {
	secret := &corev1.Secret{ObjectMeta: named(system, volume.KeySecret(o.ID()))}
	secret.Labels = map[string]string{volume.LabelKeyNamespace: o.Namespace}
	must(service.Write(w.ctx, secret, key))
	w.create(secret)
}

func sealKeys(key []byte, namespace string) *seal.Keys {
	keys, err := seal.New(key, namespace)
	must(err)
	return keys
}
