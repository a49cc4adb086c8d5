package restore

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// ByKey returns the ID of the volume that was encrypted with the given keys.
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

// Snapshot is a stored snapshot, or a later point in time in its shipped log (see At).
type Snapshot struct {
	*pack.Manifest
	Records record.Seq // number of log records between the stored snapshot and Position

	log     segments
	source  *catalogue.Client
	indexes *indexes
	tree    atomic.Pointer[pack.ChunkTree] // built on first use

	packBytes, packBytesLeft atomic.Int64 // see FillProgress
}

// New returns the Snapshot for a manifest.
func New(source *catalogue.Client, m *pack.Manifest) *Snapshot {
	return &Snapshot{Manifest: m, source: source, indexes: &indexes{byPack: map[pack.ID]*cachedIndex{}}}
}

// Sibling returns another snapshot of the same volume that shares this snapshot's index cache.
func (s *Snapshot) Sibling(m *pack.Manifest) *Snapshot {
	return &Snapshot{Manifest: m, source: s.source, indexes: s.indexes}
}

// Source returns the catalog client of the snapshot's volume.
func (s *Snapshot) Source() *catalogue.Client { return s.source }

// Volume returns the ID of the snapshot's volume.
func (s *Snapshot) Volume() pack.Volume { return s.source.Volume }

// Find returns snapshot n, or the newest snapshot if n is 0, or catalogue.ErrNoSnapshot.
// source.Keys must not be shared with a store, because the snapshot's salts are loaded into them.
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
