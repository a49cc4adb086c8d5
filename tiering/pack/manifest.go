package pack

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
)

// Position is a point in a volume's history. It includes every record up to (Epoch, Seq) and no
// later record.
type Position struct {
	Index record.Index `json:"index"` // index in the volume's log
	Owner
	Seq record.Seq `json:"seq"`
}

// After reports whether p is later than q in the history of one volume.
func (p Position) After(q Position) bool {
	return cmp.Or(cmp.Compare(p.Epoch, q.Epoch), cmp.Compare(p.Incarnation, q.Incarnation), cmp.Compare(p.Seq, q.Seq)) > 0
}

// Manifest describes one snapshot: the position that it captures, and the packs and metadata pages
// that store it.
type Manifest struct {
	Number   Number    `json:"number"`
	Time     time.Time `json:"time"`
	Position Position  `json:"position"`
	Class    string    `json:"class"`
	Size     int64     `json:"size"`   // volume size in bytes; 0 means unlimited
	Blocks   int64     `json:"blocks"` // number of data blocks
	Pages    []Page    `json:"pages"`  // metadata pages in key order
	// Packs lists the packs of the snapshot, oldest first. If a block is in several packs, the last
	// pack has the current version.
	Packs []Info `json:"packs"`
	// PackList is set only in a paged manifest. Until LoadPackList, Packs then lacks the packs with blocks.
	PackList []ListPage `json:"packList,omitempty"`
	// DeadBlocks is how many blocks of Packs were known to be dead when an upload last read their indexes.
	DeadBlocks int64 `json:"deadBlocks,omitempty"`

	// The remaining fields duplicate the catalog entry so that the catalog can be rebuilt. Older
	// manifests do not have them.
	Volume    string      `json:"volume,omitempty"`
	Name      string      `json:"name,omitempty"`
	Schedule  string      `json:"schedule,omitempty"`
	Automatic bool        `json:"automatic,omitempty"`
	Revert    RevertState `json:"revert,omitempty"`
}

// Page locates a metadata page within a pack.
type Page struct {
	First []byte `json:"first"` // first key of the page
	Hash  []byte `json:"hash"`
	Pack  ID     `json:"pack"`
	Place
}

// Seal encodes and encrypts the manifest for storage under the given object key.
func (m *Manifest) Seal(object string, keys *seal.Keys, random io.Reader) ([]byte, error) {
	stored := m.stored()
	err := stored.check()
	if err == nil && m.Paged() {
		err = m.checkListed()
	}
	if err != nil {
		return nil, fmt.Errorf("write %s: %w", object, err)
	}
	b, err := sealDocument(object, manifestMagic, stored, keys, random)
	if err == nil {
		b[4] = m.version()
	}
	return b, err
}

func (m *Manifest) version() byte {
	if m.Paged() {
		return PagedFormatVersion
	}
	return FormatVersion
}

// Pack returns the entry of a pack, or nil.
func (m *Manifest) Pack(id ID) *Info {
	i, found := slices.BinarySearchFunc(m.Packs, id, func(p Info, id ID) int { return p.ID.Compare(id) })
	if !found { // uploads sort the packs, but version 1 does not require it
		i = slices.IndexFunc(m.Packs, func(p Info) bool { return p.ID == id })
	}
	if i < 0 {
		return nil
	}
	return &m.Packs[i]
}

// OpenManifest decrypts and decodes the output of Manifest.Seal. It overwrites b. The
// result needs LoadPackList before its packs are used.
func OpenManifest(object string, b []byte, keys *seal.Keys) (*Manifest, error) {
	return OpenManifestWithin(context.Background(), object, b, keys)
}

// OpenManifestWithin is like OpenManifest, but stays within the read budget of ctx.
func OpenManifestWithin(ctx context.Context, object string, b []byte, keys *seal.Keys) (*Manifest, error) {
	m := &Manifest{}
	if err := openDocument(ctx, object, manifestMagic, b, keys, m); err != nil {
		return nil, err
	}
	if err := checkVersion(object, b, m.version()); err != nil {
		return nil, err
	}
	return m, nil
}

// check validates the manifest's sizes and references.
func (m *Manifest) check() error {
	if m.Number == 0 || m.Size < 0 || m.Blocks < 0 {
		return fmt.Errorf("invalid manifest: snapshot number %d, volume size %d bytes, %d blocks",
			m.Number, m.Size, m.Blocks)
	}
	packs := make(map[ID]int64, len(m.Packs))
	for i := range m.Packs {
		p := &m.Packs[i]
		if err := p.check(); err != nil {
			return err
		}
		if _, twice := packs[p.ID]; twice {
			return fmt.Errorf("manifest lists pack %v twice", p.ID)
		}
		packs[p.ID] = p.Size
	}
	for i := range m.Pages {
		p := &m.Pages[i]
		if !p.within(packs[p.Pack]) {
			return fmt.Errorf("metadata page %d at offset %d of pack %v is outside the listed packs", i, p.Offset, p.Pack)
		}
		if len(p.Hash) != HashSize || len(p.First) == 0 || i > 0 && string(m.Pages[i-1].First) >= string(p.First) {
			return fmt.Errorf("metadata page %d is invalid or out of order", i)
		}
	}
	return m.checkPackList(packs)
}

func (p *Info) check() error {
	if p.Size < HeadSize || p.Size > MaxSize || len(p.Head) != HeadSize || p.Blocks < 0 || p.Blocks > MaxBlocks {
		return fmt.Errorf("invalid manifest entry for pack %v: %d bytes, %d blocks", p.ID, p.Size, p.Blocks)
	}
	return nil
}

// within reports whether the frame lies within a pack of the given size.
func (p Place) within(size int64) bool {
	return p.Offset >= HeadSize && p.Length > 0 && int64(p.Length) <= size && p.Offset <= size-int64(p.Length)
}
