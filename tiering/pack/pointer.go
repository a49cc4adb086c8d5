package pack

import (
	"io"

	"github.com/remora-storage/remora/cachefs/seal"
)

// Pointer leads whoever has a volume's key, and nothing else, to the volume.
type Pointer struct {
	Volume Volume `json:"volume"`
}

// PointerKey is the key of the pointer for a volume's key.
func PointerKey(keys *seal.Keys) string { return PointerKeyOf(keys.ID()) }

// Seal makes the bytes of a pointer. They are never the same twice.
func (p Pointer) Seal(keys *seal.Keys, random io.Reader) ([]byte, error) {
	return sealDocument(PointerKey(keys), pointerMagic, p, keys, random)
}

// OpenPointer reads what Seal made. Its bytes are void afterwards.
func OpenPointer(b []byte, keys *seal.Keys) (p Pointer, err error) {
	if err = openDocument(PointerKey(keys), pointerMagic, b, keys, &p); err == nil {
		_, err = ParseVolume(string(p.Volume))
	}
	return p, err
}
