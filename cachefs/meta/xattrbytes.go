package meta

import (
	"encoding/binary"
	"strings"

	"github.com/remora-storage/remora/cachefs/record"
)

// XattrBytes is the hidden attribute of the root directory that holds the sum of XattrCharge over the
// volume. If it is missing, the sum is 0 or has to be counted.
//
// It has the form of a reservation for inode 0. An owner that does not maintain the sum deletes the
// reservations of missing inodes before it serves the volume, so the sum cannot become stale.
const XattrBytes = "remora.promised.0"

// IsHiddenXattr reports whether an attribute holds the file system's own state.
func IsHiddenXattr(name string) bool { return strings.HasPrefix(name, "remora.") }

// XattrCharge returns how many bytes of the volume's size an extended attribute uses. The disk of a
// block volume may use the whole size, so XattrDisk is free.
func XattrCharge(key, value []byte) uint64 {
	name := XattrName(key)
	if IsHiddenXattr(name) || name == XattrDisk && Ino(binary.BigEndian.Uint64(key[1:])) == Root {
		return 0
	}
	return uint64(len(name) + len(value))
}

// AllXattrs returns the key range of the extended attributes of all inodes.
func AllXattrs() (lower, upper []byte) { return []byte{prefixXattr}, []byte{prefixXattr + 1} }

// EncodeXattrBytes returns the value of XattrBytes.
func EncodeXattrBytes(n uint64) []byte {
	const unit = record.BlockSize
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, n%unit), unit+n/unit)
}

// DecodeXattrBytes decodes the output of EncodeXattrBytes.
func DecodeXattrBytes(b []byte) (uint64, error) {
	const unit = record.BlockSize
	if le := binary.LittleEndian; len(b) == 16 && le.Uint64(b) < unit && le.Uint64(b[8:]) >= unit {
		return (le.Uint64(b[8:])-unit)*unit + le.Uint64(b), nil
	}
	return 0, malformed("size of the extended attributes", b)
}
