package pack

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/remora-storage/remora/cachefs/record"
)

// Size limits of metadata pages, in bytes. Keys and values come from store.Snapshot.
const (
	MaxPage = 2 << 20
	minPage = 128 << 10 // smaller pages would compress poorly
	// Once a page has minOfKind bytes, a different key type starts a new page, so that a data write
	// does not change the pages with directory entries.
	minOfKind = 16 << 10
	goodPage  = 1 << 20
	maxKey    = 4 << 10
	maxValue  = 1 << 20
	pairHead  = 8
)

// Pages splits a volume's sorted metadata keys and values into pages. Page boundaries depend on the
// keys themselves, not on offsets. Unchanged pages therefore stay identical even after earlier keys
// were added or removed, and need not be uploaded again.
type Pages struct {
	page []byte
	kind byte // first byte of the previous key
}

// Add appends the next key and value. If the key starts a new page, Add returns the completed page,
// which is valid until the next call.
func (p *Pages) Add(key, value []byte) (full []byte, err error) {
	if len(key) == 0 || len(key) > maxKey || len(value) > maxValue {
		return nil, fmt.Errorf("metadata entry exceeds the size limits: key of %d bytes, value of %d bytes",
			len(key), len(value))
	}
	ends := len(p.page) >= minPage && record.Checksum(key)%1024 == 0 || len(p.page) >= minOfKind && key[0] != p.kind
	p.kind = key[0]
	if n := len(p.page) + pairHead + len(key) + len(value); n > goodPage && len(p.page) > 0 || ends {
		full, p.page = p.page, nil
	}
	p.page = binary.LittleEndian.AppendUint32(p.page, uint32(len(key)))
	p.page = binary.LittleEndian.AppendUint32(p.page, uint32(len(value)))
	p.page = append(append(p.page, key...), value...)
	return full, nil
}

// Last returns the final page, or nil if no keys are pending.
func (p *Pages) Last() []byte {
	last := p.page
	p.page = nil
	return last
}

// HashSize is the size of a page hash in bytes.
const HashSize = 16

// HashPage returns the content hash that identifies a page.
func HashPage(page []byte) []byte {
	sum := sha256.Sum256(page)
	return sum[:HashSize]
}

// NextPair returns the first key and value of a page, and the remainder of the page.
func NextPair(page []byte) (key, value, rest []byte, err error) {
	if len(page) < pairHead {
		return nil, nil, nil, fmt.Errorf("%w: metadata page is truncated after %d bytes of an entry header",
			ErrDamaged, len(page))
	}
	k, v := int64(binary.LittleEndian.Uint32(page)), int64(binary.LittleEndian.Uint32(page[4:]))
	page = page[pairHead:]
	if k == 0 || k > maxKey || v > maxValue || k+v > int64(len(page)) {
		return nil, nil, nil, fmt.Errorf("%w: invalid metadata page entry: key of %d bytes, value of %d bytes",
			ErrDamaged, k, v)
	}
	return page[:k:k], page[k : k+v : k+v], page[k+v:], nil
}
