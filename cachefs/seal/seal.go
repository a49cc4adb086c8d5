// Package seal encrypts and authenticates a volume's data before it leaves memory: data blocks, log
// records and the files of the metadata store (see sealfs/FORMAT.md). A block's seal is its nonce,
// authentication tag and checksum. A nil *Keys represents a volume whose class disables encryption,
// which has only checksums.
//
// A volume has one key. Each incarnation (one start of the volume's owner) generates a salt and
// encrypts with the subkey HKDF(key, salt). A nonce consists of the incarnation, the record's
// sequence number and a counter within the record. Incarnations and sequence numbers are never
// reused, so no nonce repeats under one subkey.
//
// The additional authenticated data of a block is the tenant, the key ID, and the blob and block
// number. That of a record includes its whole header. Data that was moved, or that belongs to
// another volume, therefore fails to decrypt.
package seal

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/remora-storage/remora/cachefs/record"
)

// KeySize is the size of a volume's key, in bytes.
const KeySize = 32

// SaltSize is the size of an incarnation's salt, in bytes.
const SaltSize = 32

// ErrCorrupt means that a block does not match the checksum in its seal.
var ErrCorrupt = errors.New("block checksum mismatch")

// ErrWrongKey means that data cannot be decrypted with this key, although no checksum mismatch was
// found.
var ErrWrongKey = errors.New("cannot decrypt with this key: the data belongs to another volume or location")

// Keys encrypts and decrypts the data of one volume. It is safe for concurrent use.
type Keys struct {
	key    []byte
	id     [8]byte
	suffix []byte // key ID and tenant, appended to all additional authenticated data

	// Audit, if set, receives every nonce before it is used. Tests must set it before the first
	// use.
	Audit func(i record.Incarnation, nonce [12]byte)

	newest atomic.Pointer[subkey] // the most recently used subkey, which is almost always needed next

	mu   sync.RWMutex
	subs map[record.Incarnation]cipher.AEAD
	salt func(record.Incarnation) ([]byte, error)
}

// subkey is the cipher of one incarnation.
type subkey struct {
	of   record.Incarnation
	aead cipher.AEAD
}

// New returns the Keys for a tenant's volume. The salts of incarnations come from Learn or from the
// function passed to SaltsFrom.
func New(key []byte, tenant string) (*Keys, error) {
	if len(key) != KeySize {
		return nil, fmt.Errorf("encryption key has %d bytes, want %d", len(key), KeySize)
	}
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte("remora/v1/key-id"))
	k := &Keys{key: append([]byte(nil), key...), subs: map[record.Incarnation]cipher.AEAD{}}
	copy(k.id[:], mac.Sum(nil))
	k.suffix = append(append([]byte(nil), k.id[:]...), tenant...)
	return k, nil
}

// Copy returns Keys for the same volume that know no salts. It returns nil if encryption is disabled.
func (k *Keys) Copy() *Keys {
	if k == nil {
		return nil
	}
	return &Keys{key: k.key, id: k.id, suffix: k.suffix, subs: map[record.Incarnation]cipher.AEAD{}}
}

// ID returns a fingerprint of 16 hexadecimal digits that identifies the key without revealing it.
// It returns "" if encryption is disabled.
func (k *Keys) ID() string {
	if k == nil {
		return ""
	}
	return hex.EncodeToString(k.id[:])
}

// Sealer returns k as a record.Sealer, or nil if encryption is disabled.
func (k *Keys) Sealer() record.Sealer {
	if k == nil {
		return nil
	}
	return k
}

// SaltsFrom registers a function that looks up the salts that were not passed to Learn.
func (k *Keys) SaltsFrom(salt func(record.Incarnation) ([]byte, error)) {
	if k == nil {
		return
	}
	k.mu.Lock()
	k.salt = salt
	k.mu.Unlock()
}

// Learn derives and stores the subkey of an incarnation from its salt.
func (k *Keys) Learn(i record.Incarnation, salt []byte) error {
	if k == nil {
		return nil
	}
	sub, err := derive(k.key, salt, "remora/v1/seal")
	if err != nil {
		return err
	}
	k.mu.Lock()
	k.subs[i] = sub
	k.newest.Store(nil)
	k.mu.Unlock()
	return nil
}

func derive(key, salt []byte, info string) (cipher.AEAD, error) {
	sub, err := hkdf.Key(sha256.New, key, salt, info, KeySize)
	if err != nil {
		return nil, fmt.Errorf("derive encryption subkey: %w", err)
	}
	block, err := aes.NewCipher(sub)
	if err != nil {
		return nil, fmt.Errorf("derive encryption subkey: %w", err)
	}
	return cipher.NewGCM(block)
}

// sub returns the subkey of an incarnation, and looks up its salt if necessary.
func (k *Keys) sub(i record.Incarnation) (cipher.AEAD, error) {
	if newest := k.newest.Load(); newest != nil && newest.of == i {
		return newest.aead, nil
	}
	k.mu.RLock()
	sub, ok := k.subs[i]
	salt := k.salt
	if ok {
		k.newest.Store(&subkey{i, sub}) // hold the lock so that a concurrent Learn is not undone
	}
	k.mu.RUnlock()
	if ok {
		return sub, nil
	}
	if salt == nil {
		return nil, fmt.Errorf("%w: encryption salt of incarnation %d is unknown", ErrWrongKey, i)
	}
	b, err := salt(i)
	if err != nil {
		return nil, fmt.Errorf("look up encryption salt of incarnation %d: %w", i, err)
	}
	if err := k.Learn(i, b); err != nil {
		return nil, err
	}
	return k.sub(i)
}

// Knows returns nil if the salt of an incarnation is available, so that its data can be decrypted.
func (k *Keys) Knows(i record.Incarnation) error {
	if k == nil {
		return nil
	}
	_, err := k.sub(i)
	return err
}

// nonce builds a nonce from the incarnation (32 bits), the sequence number (48 bits) and n (16
// bits).
func nonce(i record.Incarnation, s record.Seq, n uint16) (b [12]byte) {
	binary.LittleEndian.PutUint32(b[:], uint32(i))
	binary.LittleEndian.PutUint64(b[4:], uint64(s))
	binary.LittleEndian.PutUint16(b[10:], n)
	return b
}

// blockData appends a block's additional authenticated data to b.
func (k *Keys) blockData(b []byte, s *record.Seal) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(s.Origin))
	b = binary.LittleEndian.AppendUint32(b, s.Block)
	return append(b, k.suffix...)
}

const tagSize = 16

// scratch holds reusable buffers for a block with its tag, a nonce, and additional authenticated
// data.
type scratch struct {
	ad    [256]byte
	iv    [12]byte
	block [record.BlockSize + tagSize]byte
}

var scratches = sync.Pool{New: func() any { return new(scratch) }}

// Spare is the number of extra bytes in dst that lets Block avoid a memory copy.
const Spare = tagSize

// Block encrypts block into the start of dst, and sets the tag, checksum and flags of s. The caller
// sets the other fields of s. If dst has at least Spare extra bytes, Block overwrites them and
// avoids a memory copy. block and dst must not overlap.
func (k *Keys) Block(s *record.Seal, dst, block []byte) error {
	stored := dst[:len(block)]
	if k == nil {
		copy(stored, block)
		s.CRC = record.Checksum(stored)
		return nil
	}
	sub, err := k.sub(s.Incarnation)
	if err != nil {
		return err
	}
	m := scratches.Get().(*scratch)
	defer scratches.Put(m)
	m.iv = nonce(s.Incarnation, s.Seq, s.N)
	if k.Audit != nil {
		k.Audit(s.Incarnation, m.iv)
	}
	out := m.block[:]
	if len(dst) >= len(block)+Spare {
		out = dst
	}
	sealed := sub.Seal(out[:0:len(block)+Spare], m.iv[:], block, k.blockData(m.ad[:0], s))
	if len(dst) < len(sealed) {
		copy(stored, sealed)
	}
	copy(s.Tag[:], sealed[len(block):])
	s.Flags = record.Sealed
	s.CRC = record.Checksum(stored)
	return nil
}

// OpenBlock verifies a block against its seal and decrypts it in place. After an error, the block's
// contents are undefined.
func (k *Keys) OpenBlock(s *record.Seal, block []byte) error {
	if record.Checksum(block) != s.CRC {
		return ErrCorrupt
	}
	if (k != nil) != (s.Flags&record.Sealed != 0) {
		// An encrypted volume writes only encrypted blocks, and vice versa, so this block came from
		// elsewhere.
		return ErrWrongKey
	}
	if k == nil {
		return nil
	}
	sub, err := k.sub(s.Incarnation)
	if err != nil {
		return err
	}
	m := scratches.Get().(*scratch)
	defer scratches.Put(m)
	m.iv = nonce(s.Incarnation, s.Seq, s.N)
	sealed := append(append(m.block[:0], block...), s.Tag[:]...)
	if _, err := sub.Open(block[:0], m.iv[:], sealed, k.blockData(m.ad[:0], s)); err != nil {
		return ErrWrongKey
	}
	return nil
}

// Record encrypts the body of a record in place, and returns a tag that also authenticates the
// header.
func (k *Keys) Record(n record.Name, sealN uint16, header, body []byte) (tag [tagSize]byte, err error) {
	sub, err := k.sub(n.Incarnation)
	if err != nil {
		return tag, err
	}
	m := scratches.Get().(*scratch)
	defer scratches.Put(m)
	m.iv = nonce(n.Incarnation, n.Seq, sealN)
	if k.Audit != nil {
		k.Audit(n.Incarnation, m.iv)
	}
	sealed := sub.Seal(m.block[:0], m.iv[:], body, append(append(m.ad[:0], header...), k.suffix...))
	copy(body, sealed)
	copy(tag[:], sealed[len(body):])
	return tag, nil
}

// OpenRecord decrypts a body that Record encrypted, and appends the plaintext to dst.
func (k *Keys) OpenRecord(dst []byte, n record.Name, sealN uint16, header, body, tag []byte) ([]byte, error) {
	if k == nil {
		return nil, ErrWrongKey
	}
	sub, err := k.sub(n.Incarnation)
	if err != nil {
		return nil, err
	}
	m := scratches.Get().(*scratch)
	defer scratches.Put(m)
	m.iv = nonce(n.Incarnation, n.Seq, sealN)
	plain, err := sub.Open(dst, m.iv[:], append(append(m.block[:0], body...), tag...), append(append(m.ad[:0], header...), k.suffix...))
	if err != nil {
		return nil, fmt.Errorf("record %v: %w", n, ErrWrongKey)
	}
	return plain, nil
}
