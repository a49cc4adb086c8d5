// Package volumekey reads and writes the Secrets that hold the encryption keys of volumes. A Secret
// has one of two forms:
//
//   - The field "key" holds the key in hexadecimal. Such a Secret is immutable.
//   - The field "wrapped" holds the key as encrypted by the transit engine of OpenBao or Vault, and
//     "wrappedBy" names the transit key as MOUNT/NAME. The plaintext is the SHA-256 of the namespace,
//     the Secret's name and the key, followed by the key.
package volumekey

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/volume"
)

const (
	fieldKey       = "key"
	fieldWrapped   = "wrapped"
	fieldWrappedBy = "wrappedBy"
)

// Parse decodes a key that Format encoded.
func Parse(text []byte) ([]byte, error) {
	key, err := hex.DecodeString(strings.TrimSpace(string(text)))
	if err != nil || len(key) == 0 {
		return nil, errors.New("does not contain a hex-encoded key")
	}
	return key, nil
}

// Format encodes a key for storage without a key service.
func Format(key []byte) []byte { return []byte(hex.EncodeToString(key) + "\n") }

// NewSecret returns the Secret, in the namespace in, for the key of a tenant's volume. It has no data.
func NewSecret(in, tenant, id string) *corev1.Secret {
	return &corev1.Secret{Type: "remora.dev/volume-key", Namespace: in, Name: volume.KeySecret(id),
		Labels: map[string]string{volume.LabelKeyNamespace: tenant}}
}

// Plain returns the data of a Secret with an unwrapped key.
func Plain(key []byte) map[string][]byte { return map[string][]byte{fieldKey: Format(key)} }

// Matches reports whether a key is valid, and has the given ID unless that is empty.
func Matches(key []byte, keyID string) bool {
	keys, err := seal.New(key, "")
	return err == nil && (keyID == "" || keys.ID() == keyID)
}

// Read returns the key in a Secret. The Service may be nil.
func (s *Service) Read(ctx context.Context, secret *corev1.Secret) ([]byte, error) {
	wrapped, isWrapped := secret.Data[fieldWrapped]
	if !isWrapped {
		key, err := Parse(secret.Data[fieldKey])
		if err != nil {
			return nil, fmt.Errorf("secret %s/%s: %q %w", secret.Namespace, secret.Name, fieldKey, err)
		}
		return key, nil
	}
	if s == nil {
		return nil, fmt.Errorf("%w: the key in Secret %s is wrapped, but --key-service-address is not set", ErrService, secret.Name)
	}
	plain, err := s.decrypt(ctx, string(secret.Data[fieldWrappedBy]), string(wrapped))
	if err != nil {
		return nil, err
	}
	if len(plain) <= sha256.Size || !bytes.Equal(plain, bind(secret, plain[sha256.Size:])) {
		return nil, fmt.Errorf("%w: %s returned something other than the key in Secret %s", ErrService, s.cfg.Address, secret.Name)
	}
	return plain[sha256.Size:], nil
}

// bind ties a key to its Secret, so that a wrong response or a swapped ciphertext is detected.
func bind(secret *corev1.Secret, key []byte) []byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\x00%s\x00%s", secret.Labels[volume.LabelKeyNamespace], secret.Name, key))
	return append(sum[:], key...)
}

// Write puts a key into a Secret that has its name and labels. It succeeds only if the key can be
// read back, and otherwise leaves the Secret unchanged. The Service may be nil.
func (s *Service) Write(ctx context.Context, secret *corev1.Secret, key []byte) error {
	if !s.Wraps() {
		secret.Data, secret.Immutable = Plain(key), new(true)
		return nil
	}
	wrapped, err := s.encrypt(ctx, bind(secret, key))
	if err != nil {
		return err
	}
	next := secret.DeepCopy()
	next.Data, next.Immutable = map[string][]byte{fieldWrapped: []byte(wrapped), fieldWrappedBy: []byte(s.cfg.Key)}, nil
	if _, err := s.Read(ctx, next); err != nil {
		return err
	}
	*secret = *next
	return nil
}

// Version identifies a transit key and its version. The empty Version is that of an unwrapped key.
type Version string

// VersionOf returns the Version with which the key in a Secret is wrapped.
func VersionOf(secret *corev1.Secret) Version {
	wrapped, isWrapped := secret.Data[fieldWrapped]
	if !isWrapped {
		return ""
	}
	// A ciphertext has the form vault:v1:BASE64.
	return Version(string(secret.Data[fieldWrappedBy]) + " " + string(wrapped[:max(bytes.LastIndexByte(wrapped, ':'), 0)]))
}

// Latest returns the Version that Write uses now. It thereby tests the service.
func (s *Service) Latest(ctx context.Context) (Version, error) {
	probe := &corev1.Secret{}
	err := s.Write(ctx, probe, []byte("probe"))
	return VersionOf(probe), err
}
