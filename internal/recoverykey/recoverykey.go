// Package recoverykey wraps the keys of volumes for a public key, so that they can lie in the bucket: HPKE
// (RFC 9180) with X25519, HKDF-SHA256 and AES-256-GCM. Only a recovery needs the private key.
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

// Public wraps keys.
type Public struct{ key hpke.PublicKey }

// Private unwraps them.
type Private struct{ key hpke.PrivateKey }

func kem() hpke.KEM { return hpke.DHKEM(ecdh.X25519()) }

// Generate returns a new key, and the text of the file with its private half.
func Generate() (Public, []byte, error) {
	key, err := kem().GenerateKey()
	if err != nil {
		return Public{}, nil, err
	}
	public := Public{key.PublicKey()}
	b, err := key.Bytes()
	return public, fmt.Appendf(nil, "# recoveryKey: %s\n%s\n", public, encode(privatePrefix, b)), err
}

// encode adds a checksum: any 32 bytes are a public key, and a typo would show on the day of the recovery.
func encode(prefix string, key []byte) string {
	return fmt.Sprintf("%s%x%08x", prefix, key, crc32.ChecksumIEEE(key))
}

func decode(prefix, text string) ([]byte, error) {
	const size = 32
	b, _ := hex.DecodeString(strings.TrimPrefix(text, prefix)) // the comparison finds what is wrong
	if len(b) < size || encode(prefix, b[:size]) != text {
		return nil, errors.New("is mistyped, or not a recovery key")
	}
	return b[:size], nil
}

// IsPrivate tells whether a text looks like a private key, which no message may quote.
func IsPrivate(text string) bool { return strings.Contains(text, privatePrefix) }

// ParsePublic reads what String wrote.
func ParsePublic(text string) (p Public, _ error) {
	b, err := decode(publicPrefix, strings.TrimSpace(text))
	if err == nil {
		p.key, err = kem().NewPublicKey(b)
	}
	return p, err
}

var privateWord = regexp.MustCompile(privatePrefix + `\w*`)

// ParsePrivate finds the key in a file, whatever stands around it.
func ParsePrivate(file []byte) (p Private, _ error) {
	word := privateWord.Find(bytes.ReplaceAll(file, []byte{0}, nil)) // PowerShell writes UTF-16
	if word == nil {
		return p, errors.New("has no line " + privatePrefix + "...: take the file that `remora key new` wrote")
	}
	b, err := decode(privatePrefix, string(word))
	if err == nil {
		p.key, err = kem().NewPrivateKey(b)
	}
	return p, err
}

func (p Public) String() string { return encode(publicPrefix, p.key.Bytes()) }

// ID is the first 16 digits of the key.
func (p Public) ID() string { return hex.EncodeToString(p.key.Bytes()[:8]) }

// Public is the other half.
func (p Private) Public() Public { return Public{p.key.PublicKey()} }

// info binds a wrapped key to its tenant and its volume's ID: under other names it does not open.
func info(tenant, id string) []byte { return []byte("remora/v1/recovery\x00" + tenant + "\x00" + id) }

// Wrap encrypts the key of a tenant's volume.
func (p Public) Wrap(tenant, id string, key []byte) ([]byte, error) {
	return hpke.Seal(p.key, hpke.HKDFSHA256(), hpke.AES256GCM(), info(tenant, id), key)
}

// Unwrap decrypts what Wrap made for the same tenant and volume.
func (p Private) Unwrap(tenant, id string, wrapped []byte) ([]byte, error) {
	key, err := hpke.Open(p.key, hpke.HKDFSHA256(), hpke.AES256GCM(), info(tenant, id), wrapped)
	if err != nil {
		return nil, fmt.Errorf("recovery key %s does not open the key of volume %s for namespace %s: %w",
			p.Public().ID(), id, tenant, err)
	}
	return key, nil
}

// Secret, in Remora's namespace, has private keys during a recovery: one in each of its files.
const Secret = "remora-recovery"

// UnwrapAny tries the files of that Secret on the wrapped forms of a key.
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
		why += fmt.Sprintf(" (%s is another key)", name)
	}
	return nil, fmt.Errorf("this cluster has not the key of volume %s%s; an administrator gives it the recovery "+
		"key, in Remora's namespace: kubectl create secret generic %s -n remora-system --from-file=FILE", id, why, Secret)
}
