package move

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
)

// A class may return to an earlier bucket, repeat an interrupted move, or follow another class with which it
// has shared a bucket. Both buckets then have a catalog of the same volume. Catalogs are encrypted, and no two
// writes have the same bytes, so each copy records the digests of the catalogs that it descends from.

// maxAncestors limits a lineage. The oldest entries are dropped, which can only cause ErrConflict.
const maxAncestors = 64

// lineage is the object copies/<volume ID>; see FORMAT.md of package inventory.
type lineage struct {
	Version   int        `json:"version"`
	Nonce     string     `json:"nonce"`
	Ancestors []ancestor `json:"ancestors"` // oldest first
}

// ancestor is a catalog that was copied.
type ancestor struct {
	Bucket string `json:"bucket"` // the URL that it was copied from
	SHA256 string `json:"sha256"`
}

// version is the state of a volume in one bucket.
type version struct {
	id                     pack.Volume
	catalog                []byte // nil if there is none
	ancestors              []ancestor
	catalogTag, lineageTag bucket.ETag
}

func lineageKey(id pack.Volume) string { return "copies/" + string(id) }

func readVersion(ctx context.Context, b *bucket.Bucket, id pack.Volume) (v version, _ error) {
	catalog, info, err := b.GetAll(ctx, id.Catalogue(), maxObject)
	if errors.Is(err, bucket.ErrCorrupt) {
		return v, fmt.Errorf("%w; fix: run remora bucket repair", err)
	} else if err != nil && !errors.Is(err, bucket.ErrNotFound) {
		return v, err
	}
	v = version{id: id, catalog: catalog, catalogTag: info.ETag}
	text, info, err := b.GetAll(ctx, lineageKey(id), 1<<20)
	if errors.Is(err, bucket.ErrNotFound) {
		return v, nil
	} else if err != nil {
		return v, err
	}
	var l lineage
	if err = inventory.Decode(lineageKey(id), text, &l); errors.Is(err, pack.ErrDamaged) {
		err = nil // without ancestors, a catalog can only be in conflict
	}
	v.ancestors, v.lineageTag = l.Ancestors, info.ETag
	return v, err
}

func (v version) digest() string { return fmt.Sprintf("%x", sha256.Sum256(v.catalog)) }

func (v version) descendsFrom(other version) bool {
	digest := other.digest()
	return slices.ContainsFunc(v.ancestors, func(a ancestor) bool { return a.SHA256 == digest })
}

// supersedes reports whether v, which is in the bucket at url, includes all changes of other.
func (v version) supersedes(other version, url string) bool {
	unchangedCopy := slices.Contains(other.ancestors, ancestor{url, other.digest()})
	return v.catalog != nil && (bytes.Equal(v.catalog, other.catalog) || unchangedCopy || v.descendsFrom(other))
}

// replace stores the catalog of another version in the bucket of v. It records the lineage first.
func (v version) replace(ctx context.Context, b *bucket.Bucket, with version, url string) error {
	l := lineage{Version: 1, Nonce: rand.Text(), Ancestors: slices.Clone(v.ancestors)}
	for _, a := range append(with.ancestors, ancestor{url, with.digest()}) {
		if !slices.Contains(l.Ancestors, a) {
			l.Ancestors = append(l.Ancestors, a)
		}
	}
	if len(l.Ancestors) > len(v.ancestors) {
		l.Ancestors = l.Ancestors[max(0, len(l.Ancestors)-maxAncestors):]
		if _, err := b.Replace(ctx, lineageKey(v.id), v.lineageTag, inventory.Encode(l)); err != nil {
			return err
		}
	}
	if bytes.Equal(v.catalog, with.catalog) {
		return nil
	}
	if _, err := b.Replace(ctx, v.id.Catalogue(), v.catalogTag, with.catalog); err != nil {
		return err
	}
	stored, _, err := b.GetAll(ctx, v.id.Catalogue(), maxObject)
	if err == nil && !bytes.Equal(stored, with.catalog) {
		err = fmt.Errorf("%s: %w", v.id.Catalogue(), bucket.ErrDamaged)
	}
	return err
}
