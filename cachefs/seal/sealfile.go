package seal

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"fmt"
)

// SealFile returns the ciphers of a replica's seal file (cachefs/store/FORMAT.md): one that encrypts
// the nonce and checksum of an entry, and one that authenticates a group of entries. A volume without
// encryption derives both from a key of zeros.
func (k *Keys) SealFile() (entries cipher.Block, groups cipher.AEAD, err error) {
	key := make([]byte, KeySize)
	if k != nil {
		key = k.key
	}
	if groups, err = derive(key, nil, "remora/v2/seal-groups"); err != nil {
		return nil, nil, err
	}
	sub, err := hkdf.Key(sha256.New, key, nil, "remora/v2/seal-entries", KeySize)
	if err != nil {
		return nil, nil, fmt.Errorf("derive encryption subkey: %w", err)
	}
	entries, err = aes.NewCipher(sub)
	return entries, groups, err
}
