package pack

import (
	"context"
	"io"

	"github.com/remora-storage/remora/cachefs/seal"
)

// Pointer maps an encryption key to its volume, so that the key alone is enough to find the
// volume's snapshots.
type Pointer struct {
	Volume Volume `json:"volume"`
}

// PointerKey returns the object key of the Pointer for an encryption key.
func PointerKey(keys *seal.Keys) string { return PointerKeyOf(keys.ID()) }

// Seal encodes and encrypts the pointer. The output differs on every call.
func (p Pointer) Seal(keys *seal.Keys, random io.Reader) ([]byte, error) {
	return sealDocument(PointerKey(keys), pointerMagic, p, keys, random)
}

// OpenPointer decrypts and decodes the output of Pointer.Seal. It overwrites b.
func OpenPointer(b []byte, keys *seal.Keys) (Pointer, error) {
	return OpenPointerWithin(context.Background(), b, keys)
}

// OpenPointerWithin is like OpenPointer, but stays within the read budget of ctx.
func OpenPointerWithin(ctx context.Context, b []byte, keys *seal.Keys) (p Pointer, err error) {
	err = openDocument(ctx, PointerKey(keys), pointerMagic, b, keys, &p)
	return p, err
}

func (p *Pointer) check() error {
	_, err := ParseVolume(string(p.Volume))
	return err
}
