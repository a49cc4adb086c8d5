package pack

import (
	"context"
	"io"

	"github.com/remora-storage/remora/cachefs/seal"
)

// OriginFile is the name of a file in the directory of a lazily restored replica. The file exists
// while the replica depends on its source snapshot.
const OriginFile = "origin"

// Origin identifies the source snapshot of a lazy restore and has everything needed to read it.
type Origin struct {
	Bucket string `json:"bucket"` // bucket URL at restore time, for display
	Volume Volume `json:"volume"`
	Number Number `json:"number"`
	Key    []byte `json:"key"` // key of the source volume; nil if unencrypted
	Tenant string `json:"tenant"`
	Pin    string `json:"pin"`
}

// Seal encodes the origin file and encrypts it with the keys of the new volume.
func (o *Origin) Seal(keys *seal.Keys, random io.Reader) ([]byte, error) {
	return sealDocument(OriginFile, originMagic, o, keys, random)
}

// OpenOrigin decrypts and decodes the output of Origin.Seal. It overwrites b.
func OpenOrigin(b []byte, keys *seal.Keys) (o Origin, err error) {
	err = openDocument(context.Background(), OriginFile, originMagic, b, keys, &o)
	return o, err
}

func (o *Origin) check() error {
	_, err := ParseVolume(string(o.Volume))
	return err
}
