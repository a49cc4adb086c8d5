package pack

import (
	"cmp"
	"fmt"
	"io"
	"iter"
	"slices"
	"time"

	"github.com/remora-storage/remora/cachefs/seal"
)

// Catalogue is what a bucket has of a volume: the one object that changes. Whoever writes it says which one it has read, and is refused if
// that is not the newest. So numbers are given once, and of two uploads the later one counts.
type Catalogue struct {
	Volume    string     `json:"volume"`    // namespace and name, for people
	Numbers   Number     `json:"numbers"`   // of snapshots, the newest that was given
	Owner     Owner      `json:"owner"`     // who has begun the newest upload
	Snapshots []Snapshot `json:"snapshots"` // by their numbers; only the newest number can be uploading
	Packs     []Held     `json:"packs"`     // oldest first
	Garbage   []Garbage  `json:"garbage,omitempty"`
	Shipping  Shipping   `json:"shipping,omitzero"`
}

// Held is packs that snapshots need, or that an upload may put. A snapshot takes over packs only from the
// one before it, so those that hold a pack follow each other.
type Held struct {
	Range
	Until Number `json:"until"` // the last snapshot that holds them
}

// By tells whether a snapshot of the catalogue holds the packs.
func (h Held) By(n Number) bool { return h.Upload <= n && n <= h.Until }

// Garbage is a manifest, packs or segments that nobody needs and nobody will.
type Garbage struct {
	Manifest Number    `json:"manifest,omitempty"`
	Packs    Range     `json:"packs,omitzero"`
	Segments Segments  `json:"segments,omitzero"`
	Deleted  bool      `json:"deleted,omitempty"` // once; a PUT that was late may bring it back
	Since    time.Time `json:"since"`             // when it was condemned, or deleted; UTC
}

// Keys are those of its objects. A range can name more of them than fit into memory.
func (g Garbage) Keys(v Volume) iter.Seq[string] {
	return func(yield func(string) bool) {
		if g.Manifest != 0 && !yield(v.Manifest(g.Manifest)) {
			return
		}
		for id := range g.Packs.IDs() {
			if !yield(v.Pack(id)) {
				return
			}
		}
		for n := g.Segments.First; n < g.Segments.End; n++ {
			if !yield(v.Segment(g.Segments.Epoch, n)) {
				return
			}
		}
	}
}

// Pin keeps a snapshot from being deleted.
type Pin struct {
	ID    string    `json:"id"`
	For   string    `json:"for"` // the volume that is made of it, for people
	Until time.Time `json:"until"`
	// Replica has evicted content that the snapshot has; "": the pin is another volume's.
	Replica string `json:"replica,omitempty"`
}

// Forever is when a pin ends that does not run out.
var Forever = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

// Phase of a snapshot.
type Phase string

// Phases; the words reach the bucket.
const (
	Uploading Phase = "uploading" // there is no manifest yet, or nobody may rely on it
	Stored    Phase = "stored"
)

// Snapshot is an entry of the catalogue.
type Snapshot struct {
	Number Number    `json:"number"`
	Phase  Phase     `json:"phase"`
	Time   time.Time `json:"time"`
	Bytes  int64     `json:"bytes"` // of content
	Sent   int64     `json:"sent"`  // bytes that were uploaded for it
	Pins   []Pin     `json:"pins,omitempty"`
	// Automatic: it was made so that content can leave a disk, and goes when it is neither pinned nor the newest.
	Automatic bool `json:"automatic,omitempty"`

	Name     string `json:"name,omitempty"`
	Schedule string `json:"schedule,omitempty"` // that has made it, and decides how long it stays
	Log      Log    `json:"log,omitzero"`
}

// PinsAt are the pins that have not run out.
func (s *Snapshot) PinsAt(now time.Time) []Pin {
	return slices.DeleteFunc(slices.Clone(s.Pins), func(p Pin) bool { return !now.Before(p.Until) })
}

// Seal makes the bytes of a catalogue that will be stored under the key object. They are never the same twice.
func (c *Catalogue) Seal(object string, keys *seal.Keys, random io.Reader) ([]byte, error) {
	if err := c.check(); err != nil {
		return nil, fmt.Errorf("write %s: %w", object, err)
	}
	return sealDocument(object, catalogueMagic, c, keys, random)
}

// OpenCatalogue reads what Seal made. Its bytes are void afterwards.
func OpenCatalogue(object string, b []byte, keys *seal.Keys) (*Catalogue, error) {
	c := &Catalogue{}
	if err := openDocument(object, catalogueMagic, b, keys, c); err != nil {
		return nil, err
	}
	if err := c.check(); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrDamaged, object, err)
	}
	return c, nil
}

// CatalogueKeyID is the ID of the key that OpenCatalogue needs; "" if it needs none, or would fail anyway.
func CatalogueKeyID(b []byte) string {
	id, _ := checkHead("", catalogueMagic, b)
	return id
}

func (c *Catalogue) check() error {
	last := Number(0)
	for _, s := range c.Snapshots {
		if s.Number <= last || s.Number > c.Numbers {
			return fmt.Errorf("snapshot number %d is out of order (highest assigned %d, previous entry %d)",
				s.Number, c.Numbers, last)
		}
		reserved := s.Number == c.Numbers && len(c.Packs) > 0 && c.Packs[len(c.Packs)-1].Upload == s.Number
		if s.Phase != Stored && (s.Phase != Uploading || !reserved) {
			return fmt.Errorf("snapshot %d has invalid phase %q", s.Number, s.Phase)
		}
		last = s.Number
	}
	before := Range{}
	for _, h := range c.Packs {
		if h.First >= h.End || h.Upload == 0 || max(h.Upload, h.Until) > c.Numbers || order(before, h.Range) >= 0 {
			return fmt.Errorf("pack range %+v is invalid or out of order (previous range %+v)", h, before)
		}
		before = h.Range
	}
	for _, g := range c.Garbage {
		if c.Find(g.Manifest) != nil || c.held(g.Packs) != nil || max(g.Manifest, g.Packs.Upload) > c.Numbers {
			return fmt.Errorf("garbage entry %+v refers to objects that are still in use", g)
		}
	}
	return c.checkLog()
}

// order is negative if a comes before b, and 0 if they overlap.
func order(a, b Range) int {
	switch {
	case a.Upload != b.Upload:
		return cmp.Compare(a.Upload, b.Upload)
	case a.End <= b.First:
		return -1
	case b.End <= a.First:
		return 1
	}
	return 0
}

// held is the first entry that has any of these packs; nil if there is none.
func (c *Catalogue) held(r Range) *Held {
	if i, ok := slices.BinarySearchFunc(c.Packs, r, func(h Held, r Range) int { return order(h.Range, r) }); ok {
		return &c.Packs[i]
	}
	return nil
}

// Holds tells whether a pack stays as long as snapshot n does.
func (c *Catalogue) Holds(n Number, id ID) bool {
	h := c.held(Range{id.Upload, id.N, id.N + 1})
	return h != nil && h.By(n)
}

// Find is the entry of a snapshot; nil if there is none.
func (c *Catalogue) Find(n Number) *Snapshot {
	if i := slices.IndexFunc(c.Snapshots, func(s Snapshot) bool { return s.Number == n }); i >= 0 {
		return &c.Snapshots[i]
	}
	return nil
}

// Newest is the newest snapshot that is stored; nil if there is none.
func (c *Catalogue) Newest() *Snapshot {
	for i := range slices.Backward(c.Snapshots) {
		if c.Snapshots[i].Phase == Stored {
			return &c.Snapshots[i]
		}
	}
	return nil
}

// PinnedBy is the snapshot that a replica has pinned; 0: none.
func (c *Catalogue) PinnedBy(replica string) Number {
	for _, s := range c.Snapshots {
		if slices.ContainsFunc(s.Pins, func(p Pin) bool { return p.Replica == replica }) {
			return s.Number
		}
	}
	return 0
}
