package pack

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/remora-storage/remora/cachefs/record"
)

// Sizes of what a page has. A key and its value are those of store.Snapshot.
const (
	MaxPage   = 2 << 20
	minPage   = 128 << 10 // else too many are too small to compress
	minOfKind = 16 << 10  // behind so much, keys of another kind begin a page: a write changes no names
	goodPage  = 1 << 20
	maxKey    = 4 << 10
	maxValue  = 1 << 20
	pairHead  = 8
)

// Pages cuts the metadata of a volume, keys in order with their values, into pages. Whether a page ends is said by the next key itself, so
// that pages stay as they are where nothing has changed, also behind keys that came or went: they are in the bucket already.
type Pages struct {
	page []byte
	kind byte // the first byte of the last key
}

// Add takes the next key. If it begins a new page, the old one is returned; it is valid until the next call.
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

// Last returns the last page; nil if there was no key since the one before.
func (p *Pages) Last() []byte {
	last := p.page
	p.page = nil
	return last
}

// HashSize of a page's hash, bytes.
const HashSize = 16

// HashPage names a page by its content.
func HashPage(page []byte) []byte {
	sum := sha256.Sum256(page)
	return sum[:HashSize]
}

// NextPair returns the first key of a page with its value, and the page behind them.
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
