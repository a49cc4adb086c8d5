package volumekey

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/big"
	"slices"
)

// Share is one node's part of a volume key, in Shamir's scheme with a threshold of two: a point on a line
// whose value at zero is the key. One Share reveals nothing, and any two determine the key. The slope is
// derived from the key, so nodes compute their Shares independently. FORMAT.md has the encoding.
type Share []byte

const (
	shareMagic = "RKS\x01" // ends with the version
	keyBytes   = 32
	xBytes     = sha256.Size
	yBytes     = 66 // holds an element of the field
	shareBytes = len(shareMagic) + xBytes + yBytes + crc32.Size
)

// fieldPrime returns the Mersenne prime 2^521 - 1.
func fieldPrime() *big.Int {
	p := new(big.Int).Lsh(big.NewInt(1), 521)
	return p.Sub(p, big.NewInt(1))
}

// Split returns a node's Share of a key. It is always the same, so a disk never holds two different ones.
func Split(key []byte, node string) Share {
	slope := hmac.New(sha512.New, key)
	slope.Write([]byte("remora/v1/key-share"))
	x := sha256.Sum256([]byte(node))
	y := new(big.Int).Mul(new(big.Int).SetBytes(slope.Sum(nil)), new(big.Int).SetBytes(x[:]))
	y.Add(y, new(big.Int).SetBytes(key)).Mod(y, fieldPrime())
	s := slices.Concat([]byte(shareMagic), x[:], y.FillBytes(make([]byte, yBytes)))
	return binary.BigEndian.AppendUint32(s, crc32.ChecksumIEEE(s))
}

// These errors mean that two Shares do not yield a key.
var (
	ErrCorruptShare = errors.New("the key share is corrupt, or has an unknown version")
	ErrSameShare    = errors.New("both key shares come from the same node")
)

// Check returns ErrCorruptShare unless s is intact.
func (s Share) Check() error {
	const end = shareBytes - crc32.Size
	if len(s) != shareBytes || string(s[:len(shareMagic)]) != shareMagic || binary.BigEndian.Uint32(s[end:]) != crc32.ChecksumIEEE(s[:end]) {
		return ErrCorruptShare
	}
	return nil
}

func (s Share) point() (x, y *big.Int) {
	s = s[len(shareMagic):]
	return new(big.Int).SetBytes(s[:xBytes]), new(big.Int).SetBytes(s[xBytes:][:yBytes])
}

// Combine returns the key of which a and b are Shares. The caller must compare the key's ID with the volume's.
func Combine(a, b Share) ([]byte, error) {
	if err := errors.Join(a.Check(), b.Check()); err != nil {
		return nil, err
	}
	p := fieldPrime()
	xa, ya := a.point()
	xb, yb := b.point()
	inverse := new(big.Int).ModInverse(new(big.Int).Sub(xb, xa), p)
	if inverse == nil {
		return nil, ErrSameShare
	}
	key := ya.Mul(ya, xb)
	if key.Sub(key, yb.Mul(yb, xa)).Mul(key, inverse).Mod(key, p); key.BitLen() > 8*keyBytes {
		return nil, errors.New("the key shares belong to different keys")
	}
	return key.FillBytes(make([]byte, keyBytes)), nil
}
