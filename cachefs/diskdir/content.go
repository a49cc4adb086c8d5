package diskdir

import "strings"

// MayHoldContent reports whether a name in a replica's directory is anything but one of the files that
// an empty replica can have, or a temporary copy of one.
func MayHoldContent(name string) bool {
	base, _, _ := strings.Cut(name, ".")
	return base != "superblock" && base != "session" && base != retiredFile
}
