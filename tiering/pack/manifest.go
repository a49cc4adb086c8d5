package pack

import (
	"fmt"
	"io"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
)

// Position of a volume's history: everything up to the record (Epoch, Seq) and nothing behind it.
type Position struct {
	Index record.Index `json:"index"` // in the volume's log
	Owner
	Seq record.Seq `json:"seq"`
}

// Manifest is a snapshot: what a volume was at one position, and where that is.
type Manifest struct {
	Number   Number    `json:"number"`
	Time     time.Time `json:"time"`
	Position Position  `json:"position"`
	Class    string    `json:"class"`
	Size     int64     `json:"size"`   // of the volume, bytes; 0: not limited
	Blocks   int64     `json:"blocks"` // with content
	Pages    []Page    `json:"pages"`  // of the metadata, in order
	// Packs with what the volume has, oldest first: of a block that is in several, the last is the snapshot's.
	Packs []Info `json:"packs"`
	// DeadBlocks is how many blocks of Packs were known to be dead when an upload last read their indexes.
	DeadBlocks int64 `json:"deadBlocks,omitempty"`

	// The remaining fields repeat the catalogue, so that it can be rebuilt. Older manifests lack them.
	Volume    string `json:"volume,omitempty"`
	Name      string `json:"name,omitempty"`
	Schedule  string `json:"schedule,omitempty"`
	Automatic bool   `json:"automatic,omitempty"`
}

// Page says where a page is.
type Page struct {
	First []byte `json:"first"` // its first key
	Hash  []byte `json:"hash"`
	Pack  ID     `json:"pack"`
	Place
}

// Seal makes the bytes of a manifest that will be stored under the key object.
func (m *Manifest) Seal(object string, keys *seal.Keys, random io.Reader) ([]byte, error) {
	if err := m.check(); err != nil {
		return nil, fmt.Errorf("write %s: %w", object, err)
	}
	return sealDocument(object, manifestMagic, m, keys, random)
}

// OpenManifest reads what Seal made. Its bytes are void afterwards.
func OpenManifest(object string, b []byte, keys *seal.Keys) (*Manifest, error) {
	m := &Manifest{}
	if err := openDocument(object, manifestMagic, b, keys, m); err != nil {
		return nil, err
	}
	if err := m.check(); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrDamaged, object, err)
	}
	return m, nil
}

// check finds a manifest that names what cannot be there.
func (m *Manifest) check() error {
	if m.Number == 0 || m.Size < 0 || m.Blocks < 0 {
		return fmt.Errorf("invalid manifest: snapshot number %d, volume size %d bytes, %d blocks",
			m.Number, m.Size, m.Blocks)
	}
	packs := make(map[ID]int64, len(m.Packs))
	for i := range m.Packs {
		p := &m.Packs[i]
		if p.Size < HeadSize || p.Size > MaxSize || len(p.Head) != HeadSize || p.Blocks < 0 || p.Blocks > MaxBlocks {
			return fmt.Errorf("invalid manifest entry for pack %v: %d bytes, %d blocks", p.ID, p.Size, p.Blocks)
		}
		if _, twice := packs[p.ID]; twice {
			return fmt.Errorf("manifest lists pack %v twice", p.ID)
		}
		packs[p.ID] = p.Size
	}
	for i := range m.Pages {
		p := &m.Pages[i]
		if size, ok := packs[p.Pack]; !ok || p.Offset < HeadSize || p.Length <= 0 || int64(p.Length) > size || p.Offset > size-int64(p.Length) {
			return fmt.Errorf("metadata page %d at offset %d of pack %v is outside the listed packs", i, p.Offset, p.Pack)
		}
		if len(p.Hash) != HashSize || len(p.First) == 0 || i > 0 && string(m.Pages[i-1].First) >= string(p.First) {
			return fmt.Errorf("metadata page %d is invalid or out of order", i)
		}
	}
	return nil
}
