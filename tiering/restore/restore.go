package restore

import (
	"context"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// ByKey finds the volume that was sealed with a key.
func ByKey(ctx context.Context, b *bucket.Bucket, keys *seal.Keys) (pack.Volume, error) {
	content, _, err := b.GetAll(ctx, pack.PointerKey(keys), pack.MaxDocument)
	if errors.Is(err, bucket.ErrNotFound) {
		return "", fmt.Errorf("%w: the bucket has no volume with key %s", catalogue.ErrNoSnapshot, keys.ID())
	}
	if err != nil {
		return "", err
	}
	p, err := pack.OpenPointer(content, keys)
	return p.Volume, err
}

// Snapshot is one that is stored, or a moment behind it (At).
type Snapshot struct {
	*pack.Manifest
	Records record.Seq // of the shipped log, from the stored snapshot to the Position

	log     segments
	source  *catalogue.Client
	indexes *indexes
}

// New returns the snapshot of a manifest.
func New(source *catalogue.Client, m *pack.Manifest) *Snapshot {
	return &Snapshot{Manifest: m, source: source, indexes: &indexes{byPack: map[pack.ID]*cachedIndex{}}}
}

// Sibling returns another snapshot of the same volume. The two share what they know of packs.
func (s *Snapshot) Sibling(m *pack.Manifest) *Snapshot {
	return &Snapshot{Manifest: m, source: s.source, indexes: s.indexes}
}

// Source is the catalogue that has it.
func (s *Snapshot) Source() *catalogue.Client { return s.source }

// Volume is the one that it is a snapshot of.
func (s *Snapshot) Volume() pack.Volume { return s.source.Volume }

// Find returns a snapshot, or catalogue.ErrNoSnapshot; 0 is the newest. The keys of the source must not be
// a store's, too: they are taught the snapshot's salts.
func Find(ctx context.Context, source *catalogue.Client, n pack.Number) (*Snapshot, error) {
	c, err := source.Catalogue(ctx)
	if err != nil {
		return nil, err
	}
	return find(ctx, source, c, n)
}

func find(ctx context.Context, source *catalogue.Client, c *pack.Catalogue, n pack.Number) (*Snapshot, error) {
	entry, err := catalogue.Stored(c, n)
	if err != nil {
		return nil, err
	}
	m, err := source.Manifest(ctx, entry.Number)
	return New(source, m), err
}
