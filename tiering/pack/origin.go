package pack

import (
	"io"

	"github.com/remora-storage/remora/cachefs/seal"
)

// OriginFile is in the directory of a replica while it needs the snapshot that it was restored from.
const OriginFile = "origin"

// Origin is that snapshot, with all that it takes to read it.
type Origin struct {
	Bucket string `json:"bucket"` // its URL at the restore, for people
	Volume Volume `json:"volume"`
	Number Number `json:"number"`
	Key    []byte `json:"key"` // of that volume; nil: it had none
	Tenant string `json:"tenant"`
	Pin    string `json:"pin"`
}

// Seal makes the bytes of the file, with the keys of the new volume.
func (o *Origin) Seal(keys *seal.Keys, random io.Reader) ([]byte, error) {
	return sealDocument(OriginFile, originMagic, o, keys, random)
}

// OpenOrigin reads what Seal made. Its bytes are void afterwards.
func OpenOrigin(b []byte, keys *seal.Keys) (o Origin, err error) {
	if err = openDocument(OriginFile, originMagic, b, keys, &o); err == nil {
		_, err = ParseVolume(string(o.Volume))
	}
	return o, err
}
