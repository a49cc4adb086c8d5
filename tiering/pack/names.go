package pack

import (
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"
)

// Volume names a volume in a bucket, and so the folder of all its objects: the UID of its Volume object. IDs are never used again.
type Volume string

// ParseVolume checks that s can be a part of an object's key.
func ParseVolume(s string) (Volume, error) {
	valid := s != "" && len(s) <= 128 && strings.Trim(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_") == ""
	if !valid {
		return "", fmt.Errorf("invalid volume ID %q: must be 1 to 128 letters, digits, - or _", s)
	}
	return Volume(s), nil
}

// Volumes is the folder that has the folders of all volumes.
const Volumes = "v"

// VolumeOf is the volume that an object belongs to.
func VolumeOf(key string) (Volume, bool) {
	parts := strings.SplitN(key, "/", 3)
	if len(parts) < 3 || parts[0] != Volumes {
		return "", false
	}
	v, err := ParseVolume(parts[1])
	return v, err == nil
}

// Catalogue is the key of the one object that changes.
func (v Volume) Catalogue() string { return "v/" + string(v) + "/catalogue" }

// Manifest is the key of a snapshot's manifest.
func (v Volume) Manifest(n Number) string { return "v/" + string(v) + "/snapshot/" + n.String() }

// Pack is the key of a pack.
func (v Volume) Pack(id ID) string { return "v/" + string(v) + "/pack/" + id.String() }

// Number of a snapshot of a volume, from 1 on; never given twice.
type Number uint64

func (n Number) String() string { return strconv.FormatUint(uint64(n), 10) }

// ParseNumber reads what String wrote.
func ParseNumber(s string) (Number, error) {
	n, err := parseDigits(s, 64)
	if err != nil || n == 0 {
		return 0, fmt.Errorf("invalid snapshot number %q: must be a positive integer", s)
	}
	return Number(n), nil
}

// ID names a pack: the snapshot whose upload made it, and which of its packs it is, from 0 on. Each upload
// has names of its own, so what a dead one sends late is in nobody's way.
type ID struct {
	Upload Number
	N      uint32
}

func (id ID) String() string { return fmt.Sprintf("%d-%d", id.Upload, id.N) }

// ParseID reads what String wrote.
func ParseID(s string) (ID, error) {
	upload, n, ok := strings.Cut(s, "-")
	u, err := parseDigits(upload, 64)
	m, err2 := parseDigits(n, 32)
	if !ok || errors.Join(err, err2) != nil {
		return ID{}, fmt.Errorf("invalid pack ID %q: must be two numbers, such as 12-3", s)
	}
	return ID{Number(u), uint32(m)}, nil
}

// parseDigits refuses signs and leading zeros: a name has one form.
func parseDigits(s string, bits int) (uint64, error) {
	n, err := strconv.ParseUint(s, 10, bits)
	if err == nil && strconv.FormatUint(n, 10) != s {
		err = strconv.ErrSyntax
	}
	return n, err
}

// MarshalText is String, for JSON.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText is ParseID.
func (id *ID) UnmarshalText(b []byte) (err error) {
	*id, err = ParseID(string(b))
	return err
}

// Range names the packs of an upload from First on and below End.
type Range struct {
	Upload Number `json:"upload"`
	First  uint32 `json:"first"`
	End    uint32 `json:"end"`
}

// IDs are the names, in order.
func (r Range) IDs() iter.Seq[ID] {
	return func(yield func(ID) bool) {
		for n := r.First; n < r.End; n++ {
			if !yield(ID{r.Upload, n}) {
				return
			}
		}
	}
}
