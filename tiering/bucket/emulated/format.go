package emulated

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/remora-storage/remora/tiering/bucket"
)

// A keeper sees keys with the tenant's prefix, and other clients have that prefix in their URL.
var (
	reservedKey = regexp.MustCompile(`^(tenant/[^/]+/)?v/[^/]+/(pack|snapshot|log)/[0-9-]+$`)
	catalogKey  = regexp.MustCompile(`^(tenant/[^/]+/)?v/[^/]+/catalogue$`)
	pointerKey  = regexp.MustCompile(`^(tenant/[^/]+/)?key/[^/]+$`)
)

// stubText is the whole stub or its end. It is an inventory document of version 128.
const stubText = `{"version":128,"remora":"the content is in the directory KEY.versions, format 1"}` + "\nc22aebc5"

const (
	headerSize  = 48 // of an object in the format of package pack
	maxStubSize = headerSize + int64(len(stubText))
)

// stub returns the content of the object under a register's key. A release that does not know
// registers takes it for a newer version of the object, which it neither uses nor repairs.
func stub(key string) []byte {
	header := make([]byte, headerSize)
	switch {
	case catalogKey.MatchString(key):
		copy(header, "RMCA\x80")
	case pointerKey.MatchString(key):
		copy(header, "RMPT\x80")
	default:
		header = nil
	}
	return append(header, stubText...)
}

// directorySuffix turns the key of a register into the directory of its entries.
const directorySuffix = ".versions"

// ballot identifies one attempt to write. The zero ballot is lower than all others.
type ballot struct {
	round  uint64
	writer uint64 // random, so that concurrent attempts differ
}

func (b ballot) compare(other ballot) int {
	return cmp.Or(cmp.Compare(b.round, other.round), cmp.Compare(b.writer, other.writer))
}

func (b ballot) String() string {
	return hex.EncodeToString(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, b.round), b.writer))
}

// version is a state of a register. The zero version is that of a register without entries.
type version struct {
	ballot  ballot // of the propose entry that has the content
	size    int64
	crc32c  uint32
	deleted bool
}

func (v version) String() string {
	if v.deleted {
		return v.ballot.String() + "-deleted"
	}
	return fmt.Sprintf("%v-%d-%08x", v.ballot, v.size, v.crc32c)
}

// tagPrefix distinguishes the ETags of registers from those of the store.
const tagPrefix = "register-"

func (v version) tag() bucket.ETag { return bucket.ETag(tagPrefix + v.ballot.String()) }

// lostTag is the ETag of a version whose content is missing. A repair needs it for its condition.
func (v version) lostTag() bucket.ETag { return v.tag() + "-lost" }

func (v version) info() bucket.Info {
	return bucket.Info{Size: v.size, ETag: v.tag(), CRC32C: v.crc32c, Summed: true}
}

func (v version) content() entry { return entry{ballot: v.ballot, step: propose} }

func isRegisterTag(tag bucket.ETag) bool { return strings.HasPrefix(string(tag), tagPrefix) }

type step string

const (
	propose step = "propose"
	accept  step = "accept"
	commit  step = "commit"
)

// entry is the name of an object in a register's directory.
type entry struct {
	ballot  ballot
	step    step
	version version // zero for propose
}

func (e entry) String() string {
	if e.step == propose {
		return e.ballot.String() + "." + string(e.step)
	}
	return e.ballot.String() + "." + string(e.step) + "." + e.version.String()
}

// parseEntry is the inverse of entry.String.
func parseEntry(name string) (e entry, ok bool) {
	// Invalid numbers need no check of their own, because they do not survive the round trip.
	number := func(digits string, base, bits int) uint64 {
		n, _ := strconv.ParseUint(digits, base, bits)
		return n
	}
	parseBallot := func(s string) ballot { return ballot{number(s[:len(s)/2], 16, 64), number(s[len(s)/2:], 16, 64)} }
	switch f := strings.FieldsFunc(name, func(r rune) bool { return r == '.' || r == '-' }); {
	case len(f) == 2:
		e = entry{ballot: parseBallot(f[0]), step: propose}
	case len(f) < 4 || f[1] != string(accept) && f[1] != string(commit):
		return entry{}, false
	case len(f) == 4:
		e = entry{parseBallot(f[0]), step(f[1]), version{ballot: parseBallot(f[2]), deleted: true}}
	default:
		e = entry{parseBallot(f[0]), step(f[1]),
			version{ballot: parseBallot(f[2]), size: int64(number(f[3], 10, 63)), crc32c: uint32(number(f[4], 16, 32))}}
	}
	return e, e.String() == name
}

// isEntry reports whether key is in the directory of a register.
func isEntry(key string) bool { return strings.Contains(key, directorySuffix+"/") }
