package pack

import (
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"
)

// Volume is the ID of a volume in a bucket: the UID of its Volume object. It is part of the key
// prefix of all the volume's objects. IDs are never reused.
type Volume string

// ParseVolume checks that s is safe to use in an object key.
func ParseVolume(s string) (Volume, error) {
	valid := s != "" && len(s) <= 128 && strings.Trim(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_") == ""
	if !valid {
		return "", fmt.Errorf("invalid volume ID %q: must be 1 to 128 letters, digits, - or _", s)
	}
	return Volume(s), nil
}

// Volumes is the key prefix under which all volumes are stored.
const Volumes = "v"

// VolumeOf returns the volume that an object key belongs to.
func VolumeOf(key string) (Volume, bool) {
	parts := strings.SplitN(key, "/", 3)
	if len(parts) < 3 || parts[0] != Volumes {
		return "", false
	}
	v, err := ParseVolume(parts[1])
	return v, err == nil
}

// Catalogue returns the object key of the volume's catalog.
func (v Volume) Catalogue() string { return "v/" + string(v) + "/catalogue" }

// Manifest returns the object key of the manifest of snapshot n.
func (v Volume) Manifest(n Number) string { return "v/" + string(v) + "/snapshot/" + n.String() }

// Pack returns the object key of a pack.
func (v Volume) Pack(id ID) string { return "v/" + string(v) + "/pack/" + id.String() }

// Number identifies a snapshot within a volume. Numbers start at 1 and are never reused.
type Number uint64

func (n Number) String() string { return strconv.FormatUint(uint64(n), 10) }

// ParseNumber is the inverse of Number.String.
func ParseNumber(s string) (Number, error) {
	n, err := parseDigits(s, 64)
	if err != nil || n == 0 {
		return 0, fmt.Errorf("invalid snapshot number %q: must be a positive integer", s)
	}
	return Number(n), nil
}

// ID identifies a pack by the snapshot whose upload created it and a zero-based counter. Each
// upload has its own IDs, so a delayed PUT from a crashed uploader cannot collide with a later
// upload.
type ID struct {
	Upload Number
	N      uint32
}

func (id ID) String() string { return fmt.Sprintf("%d-%d", id.Upload, id.N) }

// ParseID is the inverse of ID.String.
func ParseID(s string) (ID, error) {
	upload, n, ok := strings.Cut(s, "-")
	u, err := parseDigits(upload, 64)
	m, err2 := parseDigits(n, 32)
	if !ok || errors.Join(err, err2) != nil {
		return ID{}, fmt.Errorf("invalid pack ID %q: must be two numbers, such as 12-3", s)
	}
	return ID{Number(u), uint32(m)}, nil
}

// parseDigits rejects signs and leading zeros, so that each number has exactly one spelling.
func parseDigits(s string, bits int) (uint64, error) {
	n, err := strconv.ParseUint(s, 10, bits)
	if err == nil && strconv.FormatUint(n, 10) != s {
		err = strconv.ErrSyntax
	}
	return n, err
}

// MarshalText implements encoding.TextMarshaler.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *ID) UnmarshalText(b []byte) (err error) {
	*id, err = ParseID(string(b))
	return err
}

// Range is the range [First, End) of the packs of one upload.
type Range struct {
	Upload Number `json:"upload"`
	First  uint32 `json:"first"`
	End    uint32 `json:"end"`
}

// IDs yields the pack IDs of the range in order.
func (r Range) IDs() iter.Seq[ID] {
	return func(yield func(ID) bool) {
		for n := r.First; n < r.End; n++ {
			if !yield(ID{r.Upload, n}) {
				return
			}
		}
	}
}
