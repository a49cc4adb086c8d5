package pack

import (
	"context"
	"io"
	"strings"

	"github.com/remora-storage/remora/cachefs/record"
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
	// Epoch and Seq name the last record in the snapshot. Older releases do not write them.
	Epoch record.Epoch `json:"epoch,omitempty"`
	Seq   record.Seq   `json:"seq,omitempty"`
}

// OriginPin returns the ID of a replica's pin on the snapshot that its volume was restored from. The
// pin of the volume's first replica has the volume's ID instead.
func OriginPin(restored Volume, replica string) string { return string(restored) + "/" + replica }

// IsOriginPin reports whether id is the pin of any replica of a restored volume on its source.
func IsOriginPin(id string, restored Volume) bool {
	return id == string(restored) || strings.HasPrefix(id, OriginPin(restored, ""))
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
