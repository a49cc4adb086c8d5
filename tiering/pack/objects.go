package pack

import (
	"strings"

	"github.com/remora-storage/remora/cachefs/record"
)

// Prefix is the common part of the keys of a volume's objects, without the final slash.
func (v Volume) Prefix() string { return Volumes + "/" + string(v) }

// Marker returns the key of an object whose existence shows that an unencrypted volume has had a
// catalog. For an encrypted volume, the Pointer object serves that purpose.
func (v Volume) Marker() string { return PointerKeyOf("none-" + string(v)) }

// ParseManifestKey is the inverse of Manifest.
func (v Volume) ParseManifestKey(key string) (Number, bool) {
	name, ok := strings.CutPrefix(key, v.Prefix()+"/snapshot/")
	n, err := ParseNumber(name)
	return n, ok && err == nil
}

// ParsePackKey is the inverse of Pack.
func (v Volume) ParsePackKey(key string) (ID, bool) {
	name, ok := strings.CutPrefix(key, v.Prefix()+"/pack/")
	id, err := ParseID(name)
	return id, ok && err == nil && id.Upload != 0
}

// ParseSegmentKey is the inverse of Segment.
func (v Volume) ParseSegmentKey(key string) (epoch record.Epoch, n uint32, ok bool) {
	name, ok := strings.CutPrefix(key, v.Prefix()+"/log/")
	id, err := ParseID(name) // segment names have the same syntax as pack IDs
	return record.Epoch(id.Upload), id.N, ok && err == nil
}

// KeyID returns the ID of the key that encrypts an object, given its first HeadSize bytes. It
// returns "" if the object is not encrypted, or its header is corrupt.
func KeyID(head []byte) string {
	if len(head) < HeadSize {
		return ""
	}
	id, _ := checkHead("", [4]byte(head), head)
	return id
}

// PointerKeyOf is like PointerKey but takes the ID of the encryption key.
func PointerKeyOf(keyID string) string { return "key/" + keyID }
