// Package recoverykey encrypts (wraps) volume keys with a public key, so that they can be stored in
// the bucket. It uses HPKE (RFC 9180) with X25519, HKDF-SHA256 and AES-256-GCM. The private key is
// only needed for disaster recovery.
package recoverykey

import (
	"bytes"
	"crypto/ecdh"
	"crypto/hpke"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"regexp"
	"slices"
	"strings"
)

const (
	publicPrefix  = "remora-public-"
	privatePrefix = "REMORA-PRIVATE-"
)

// Public is a public recovery key, which wraps volume keys.
type Public struct{ key hpke.PublicKey }

// Private is a private recovery key, which unwraps volume keys.
type Private struct{ key hpke.PrivateKey }

func kem() hpke.KEM { return hpke.DHKEM(ecdh.X25519()) }

// Generate creates a key pair. It returns the public key and the content of the private key file.
func Generate() (Public, []byte, error) {
	key, err := kem().GenerateKey()
	if err != nil {
		return Public{}, nil, err
	}
	public := Public{key.PublicKey()}
	b, err := key.Bytes()
	return public, fmt.Appendf(nil, "# recoveryKey: %s\n%s\n", public, encode(privatePrefix, b)), err
}

// Derive returns the private key for a secret seed.
func Derive(seed [32]byte) Private {
	key, _ := kem().DeriveKeyPair(seed[:]) // any seed of this size is valid
	return Private{key}
}

// encode formats a key with a checksum. Any 32 bytes are a valid public key, so without the
// checksum a typo would go unnoticed until a recovery.
func encode(prefix string, key []byte) string {
	return fmt.Sprintf("%s%x%08x", prefix, key, crc32.ChecksumIEEE(key))
}

func decode(prefix, text string) ([]byte, error) {
	const size = 32
	b, _ := hex.DecodeString(strings.TrimPrefix(text, prefix)) // invalid hex fails the comparison below
	if len(b) < size || encode(prefix, b[:size]) != text {
		return nil, errors.New("is mistyped, or not a recovery key")
	}
	return b[:size], nil
}

// IsPrivate reports whether text looks like a private key, which must never appear in a message.
func IsPrivate(text string) bool { return strings.Contains(text, privatePrefix) }

// ParsePublic parses the output of Public.String.
func ParsePublic(text string) (p Public, _ error) {
	b, err := decode(publicPrefix, strings.TrimSpace(text))
	if err == nil {
		p.key, err = kem().NewPublicKey(b)
	}
	return p, err
}

var privateWord = regexp.MustCompile(privatePrefix + `\w*`)

// ParsePrivate extracts the private key from a file, ignoring any surrounding text.
func ParsePrivate(file []byte) (p Private, _ error) {
	// Drop NUL bytes, because PowerShell writes UTF-16.
	word := privateWord.Find(bytes.ReplaceAll(file, []byte{0}, nil))
	if word == nil {
		return p, errors.New("has no line " + privatePrefix + "...: use the file that `remora key new` wrote")
	}
	b, err := decode(privatePrefix, string(word))
	if err == nil {
		p.key, err = kem().NewPrivateKey(b)
	}
	return p, err
}

func (p Public) String() string { return encode(publicPrefix, p.key.Bytes()) }

// ID returns the first 16 hexadecimal digits of the key.
func (p Public) ID() string { return hex.EncodeToString(p.key.Bytes()[:8]) }

// Public returns the matching public key.
func (p Private) Public() Public { return Public{p.key.PublicKey()} }

// info binds a wrapped key to its tenant and volume ID, so that it cannot be unwrapped for others.
func info(tenant, id string) []byte { return []byte("remora/v1/recovery\x00" + tenant + "\x00" + id) }

// Wrap encrypts the key of a tenant's volume.
func (p Public) Wrap(tenant, id string, key []byte) ([]byte, error) {
	return hpke.Seal(p.key, hpke.HKDFSHA256(), hpke.AES256GCM(), info(tenant, id), key)
}

// Unwrap decrypts the output of Wrap for the same tenant and volume.
func (p Private) Unwrap(tenant, id string, wrapped []byte) ([]byte, error) {
	key, err := hpke.Open(p.key, hpke.HKDFSHA256(), hpke.AES256GCM(), info(tenant, id), wrapped)
	if err != nil {
		return nil, fmt.Errorf("recovery key %s cannot decrypt the key of volume %s for namespace %s: %w",
			p.Public().ID(), id, tenant, err)
	}
	return key, nil
}

// Secret names the Secret in Remora's namespace that holds private keys during a recovery, one key
// per file.
const Secret = "remora-recovery"

// UnwrapAny tries each private key file of the recovery Secret on each wrapped form of a volume
// key, and returns the first key that decrypts.
func UnwrapAny(files map[string][]byte, tenant, id string, wrapped [][]byte) ([]byte, error) {
	why := ""
	for _, name := range slices.Sorted(maps.Keys(files)) {
		private, err := ParsePrivate(files[name])
		if err != nil {
			why += fmt.Sprintf(" (%s %v)", name, err)
			continue
		}
		for _, w := range wrapped {
			if key, err := private.Unwrap(tenant, id, w); err == nil {
				return key, nil
			}
		}
		why += fmt.Sprintf(" (%s is not the matching key)", name)
	}
	return nil, fmt.Errorf("this cluster does not have the encryption key of volume %s%s; an administrator "+
		"must provide the recovery key in Remora's namespace: kubectl create secret generic %s -n remora-system --from-file=FILE", id, why, Secret)
}
