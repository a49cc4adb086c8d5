package pack

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"iter"
	"slices"
	"time"

	"github.com/remora-storage/remora/cachefs/seal"
)

// Catalogue lists the snapshots and objects of a volume in a bucket. It is the volume's only
// mutable object. Every update is a conditional write against the version that the writer read, so
// snapshot numbers are never assigned twice, and the later of two concurrent uploads wins.
type Catalogue struct {
	Volume    string     `json:"volume"`    // namespace and name, for display
	Numbers   Number     `json:"numbers"`   // highest snapshot number assigned so far
	Owner     Owner      `json:"owner"`     // owner that began the newest upload
	Snapshots []Snapshot `json:"snapshots"` // sorted by number; only the newest can be uploading
	Packs     []Held     `json:"packs"`     // oldest first
	Garbage   []Garbage  `json:"garbage,omitempty"`
	Shipping  Shipping   `json:"shipping,omitzero"`
	Site      *Site      `json:"site,omitempty"` // nil unless the volume can have standbys
	Scrub     Scrub      `json:"scrub,omitzero"`
}

// Held is a range of packs that snapshots need, or that an upload has reserved. A snapshot inherits
// packs only from its predecessor, so the snapshots that hold a pack are consecutive.
type Held struct {
	Range
	Until Number `json:"until"` // last snapshot that holds the packs
}

// By reports whether snapshot n, if it is still in the catalog, holds the packs.
func (h Held) By(n Number) bool { return h.Upload <= n && n <= h.Until }

// Garbage is a manifest, a range of packs or a range of log segments that is unreferenced and will
// never be referenced again.
type Garbage struct {
	Manifest Number   `json:"manifest,omitempty"`
	Packs    Range    `json:"packs,omitzero"`
	Segments Segments `json:"segments,omitzero"`
	// Deleted is set after the first deletion. A delayed PUT may still recreate the objects.
	Deleted bool `json:"deleted,omitempty"`
	// Since is when the objects were marked as garbage, or first deleted, in UTC.
	Since time.Time `json:"since"`
}

// Len returns the number of keys that Keys yields.
func (g Garbage) Len() int64 {
	return int64(min(g.Manifest, 1)) + span(g.Packs.First, g.Packs.End) + span(g.Segments.First, g.Segments.End)
}

// Cut splits g after the first n names of its ranges. found is false if no range is longer than n.
func (g Garbage) Cut(n uint32) (head, rest Garbage, found bool) {
	head, rest = g, Garbage{Deleted: g.Deleted, Since: g.Since}
	if span(g.Packs.First, g.Packs.End) > int64(n) {
		rest.Packs = g.Packs
		head.Packs.End, rest.Packs.First = g.Packs.First+n, g.Packs.First+n
	}
	if span(g.Segments.First, g.Segments.End) > int64(n) {
		rest.Segments = g.Segments
		head.Segments.End, rest.Segments.First = g.Segments.First+n, g.Segments.First+n
	}
	return head, rest, head != g
}

// Keys yields the keys of the garbage objects. It is an iterator because a range can name more keys
// than fit in memory.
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
	For   string    `json:"for"` // volume that needs the snapshot, for display
	Until time.Time `json:"until"`
	// Replica is the replica that has evicted blocks to the snapshot. It is empty if the pin
	// belongs to something else, such as another volume.
	Replica string `json:"replica,omitempty"`
	// Former marks the pin of a replica whose site has since been replaced.
	Former bool `json:"former,omitempty"`
}

// Forever is the expiry time of a pin that never expires.
var Forever = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

// Phase is the upload state of a snapshot.
type Phase string

// The phases of a snapshot. These strings are stored in the bucket.
const (
	Uploading Phase = "uploading" // the manifest is absent or not yet committed
	Stored    Phase = "stored"
)

// RevertState marks the automatic snapshots that a revert stores.
type RevertState uint8

// The states of a revert. These numbers are stored in the bucket.
const (
	RevertPartial  RevertState = 1 // the snapshot only holds cold data, and cannot be restored
	RevertComplete RevertState = 2 // the snapshot is the result of a revert
)

// Snapshot is the catalog entry of one snapshot.
type Snapshot struct {
	Number Number    `json:"number"`
	Phase  Phase     `json:"phase"`
	Time   time.Time `json:"time"`
	Bytes  int64     `json:"bytes"` // size of the snapshot's data
	Sent   int64     `json:"sent"`  // bytes uploaded for this snapshot
	Pins   []Pin     `json:"pins,omitempty"`
	// Automatic marks a snapshot that Remora took on its own, for example to allow eviction. Such a
	// snapshot is deleted once it is neither pinned nor the newest.
	Automatic bool        `json:"automatic,omitempty"`
	Revert    RevertState `json:"revert,omitempty"`
	Paged     bool        `json:"paged,omitempty"` // the manifest has a pack list

	Name     string `json:"name,omitempty"`
	Schedule string `json:"schedule,omitempty"` // schedule that created the snapshot and sets its retention
	Log      Log    `json:"log,omitzero"`
}

// PinsAt returns the pins that have not expired at the given time.
func (s *Snapshot) PinsAt(now time.Time) []Pin {
	return slices.DeleteFunc(slices.Clone(s.Pins), func(p Pin) bool { return !now.Before(p.Until) })
}

// Seal encodes and encrypts the catalog for storage under the given object key. The output differs
// on every call.
func (c *Catalogue) Seal(object string, keys *seal.Keys, random io.Reader) ([]byte, error) {
	if err := c.check(); err != nil {
		return nil, fmt.Errorf("write %s: %w", object, err)
	}
	b, err := sealDocument(object, catalogueMagic, c, keys, random)
	if err == nil {
		b[4] = c.version()
	}
	return b, err
}

// version returns the oldest format version that can express the catalog.
func (c *Catalogue) version() byte {
	switch {
	case c.Paged():
		return PagedCatalogVersion
	case c.Site != nil:
		return SiteFormatVersion
	}
	return FormatVersion
}

// Paged reports whether a snapshot has a paged manifest.
func (c *Catalogue) Paged() bool {
	return slices.ContainsFunc(c.Snapshots, func(s Snapshot) bool { return s.Paged })
}

// OpenCatalogue decrypts and decodes the output of Catalogue.Seal. It overwrites b.
func OpenCatalogue(object string, b []byte, keys *seal.Keys) (*Catalogue, error) {
	return OpenCatalogueWithin(context.Background(), object, b, keys)
}

// OpenCatalogueWithin is like OpenCatalogue, but stays within the read budget of ctx.
func OpenCatalogueWithin(ctx context.Context, object string, b []byte, keys *seal.Keys) (*Catalogue, error) {
	c := &Catalogue{}
	if err := openDocument(ctx, object, catalogueMagic, b, keys, c); err != nil {
		return nil, err
	} else if err := checkVersion(object, b, c.version()); err != nil {
		return nil, err
	}
	return c, nil
}

// CatalogueKeyID returns the ID of the key that OpenCatalogue needs for b. It returns "" if the
// catalog needs no key or has an invalid header.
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
	if n := c.objects(); n > MaxObjects {
		return fmt.Errorf("its ranges name %d objects; allowed: %d", n, MaxObjects)
	}
	return c.checkLog()
}

// MaxObjects limits the objects that a catalog names, because a sweep sends a request for each. It
// corresponds to more than a pebibyte of packs, or three years of one segment per second.
const MaxObjects = 100_000_000

// objects returns how many objects the catalog names. Deleting a snapshot does not change the number.
func (c *Catalogue) objects() int64 {
	n := int64(len(c.Snapshots)) + NewSegmentSet(c.HeldSegments()).Len()
	for _, h := range c.Packs {
		n += span(h.First, h.End)
	}
	for _, g := range c.Garbage {
		n += g.Len()
	}
	return n
}

// order compares two pack ranges. The result is negative if a comes before b, and 0 if they
// overlap.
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

// held returns the first entry of c.Packs that overlaps r, or nil.
func (c *Catalogue) held(r Range) *Held {
	if i, ok := slices.BinarySearchFunc(c.Packs, r, func(h Held, r Range) int { return order(h.Range, r) }); ok {
		return &c.Packs[i]
	}
	return nil
}

// Holds reports whether the pack is retained for as long as snapshot n exists.
func (c *Catalogue) Holds(n Number, id ID) bool {
	h := c.held(Range{id.Upload, id.N, id.N + 1})
	return h != nil && h.By(n)
}

// Find returns the entry of snapshot n, or nil.
func (c *Catalogue) Find(n Number) *Snapshot {
	if s := c.FindFrom(n); s != nil && s.Number == n {
		return s
	}
	return nil
}

// FindFrom returns the entry of the oldest snapshot whose number is at least n, or nil.
func (c *Catalogue) FindFrom(n Number) *Snapshot {
	i, _ := slices.BinarySearchFunc(c.Snapshots, n, func(s Snapshot, n Number) int { return cmp.Compare(s.Number, n) })
	if i == len(c.Snapshots) {
		return nil
	}
	return &c.Snapshots[i]
}

// Newest returns the newest snapshot whose upload is complete, or nil.
func (c *Catalogue) Newest() *Snapshot {
	for i := range slices.Backward(c.Snapshots) {
		if c.Snapshots[i].Phase == Stored {
			return &c.Snapshots[i]
		}
	}
	return nil
}

// Latest is like Newest, but skips partly reverted states unless there is no other.
func (c *Catalogue) Latest() *Snapshot {
	for i, s := range slices.Backward(c.Snapshots) {
		if s.Phase == Stored && s.Revert != RevertPartial {
			return &c.Snapshots[i]
		}
	}
	return c.Newest()
}

// PinnedBy returns the number of the snapshot that the replica has pinned, or 0.
func (c *Catalogue) PinnedBy(replica string) Number {
	for _, s := range c.Snapshots {
		if slices.ContainsFunc(s.Pins, func(p Pin) bool { return p.Replica == replica }) {
			return s.Number
		}
	}
	return 0
}
