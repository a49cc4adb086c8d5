package catalogue

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

// ErrNoSnapshot means that the snapshot does not exist, is not stored yet, or was deleted.
var ErrNoSnapshot = errors.New("no such snapshot")

// Client reads and updates the catalog of one volume. It is safe for concurrent use. An update that
// returns a bucket error may still have been applied.
type Client struct {
	Bucket *bucket.Bucket
	Volume pack.Volume
	Keys   *seal.Keys       // volume keys; nil if the volume is unencrypted
	Now    func() time.Time // nil means time.Now
	Writer Writer           // matters only if the catalog has a site
	// LastManifest, if set, keeps the manifest that was read last, for a client that polls.
	LastManifest *atomic.Pointer[pack.Manifest]
}

func (cl *Client) now() time.Time {
	if cl.Now == nil {
		return time.Now().UTC()
	}
	return cl.Now().UTC()
}

// Catalogue returns the volume's catalog, or ErrNoSnapshot if the volume has never had one.
func (cl *Client) Catalogue(ctx context.Context) (*pack.Catalogue, error) {
	c, tag, err := cl.read(ctx)
	if err == nil && tag == "" {
		return nil, errNone
	}
	return c, err
}

var errNone = fmt.Errorf("%w: the bucket has no snapshots of this volume", ErrNoSnapshot)

// read returns the catalog and its ETag. For a volume that has never had a catalog, both are empty.
// A lost or corrupt catalog results in ErrNeedsRepair.
func (cl *Client) read(ctx context.Context) (*pack.Catalogue, bucket.ETag, error) {
	for range maxTries {
		c, tag, err := cl.get(ctx)
		if !errors.Is(err, bucket.ErrNotFound) {
			return c, tag, cl.explainCorruption(ctx, err)
		}
		if used, err := cl.hadCatalogue(ctx); err != nil || !used {
			return &pack.Catalogue{}, "", err
		}
		// Another process may have created both the catalog and the other objects since the GET.
		if _, err := cl.Bucket.Head(ctx, cl.Volume.Catalogue()); errors.Is(err, bucket.ErrNotFound) {
			return nil, "", cl.missing()
		} else if err != nil {
			return nil, "", err
		}
	}
	return nil, "", fmt.Errorf("read %s: %w: HEAD finds the object, but GET does not", cl.Volume.Catalogue(),
		bucket.ErrUnavailable)
}

func (cl *Client) get(ctx context.Context) (*pack.Catalogue, bucket.ETag, error) {
	b, info, err := cl.Bucket.GetAll(ctx, cl.Volume.Catalogue(), pack.MaxDocument)
	if err != nil {
		return nil, "", err
	}
	c, err := pack.OpenCatalogueWithin(ctx, cl.Volume.Catalogue(), b, cl.Keys)
	return c, info.ETag, err
}

// maxTries bounds retry loops, which a server with inconsistent responses would otherwise keep
// running forever.
const maxTries = 100

// Manifest reads the manifest of a stored snapshot, with all its packs.
func (cl *Client) Manifest(ctx context.Context, n pack.Number) (*pack.Manifest, error) {
	if cl.LastManifest == nil {
		return cl.readManifest(ctx, n)
	}
	m := cl.LastManifest.Load()
	if m == nil || m.Number != n {
		var err error
		if m, err = cl.readManifest(ctx, n); err != nil {
			return nil, err
		}
		cl.LastManifest.Store(m)
	}
	return new(*m), nil // callers advance its time and position
}

// Index reads the index of a pack.
func (cl *Client) Index(ctx context.Context, info pack.Info) (*pack.Index, error) {
	key := cl.Volume.Pack(info.ID)
	r, err := pack.NewReader(key, cl.Keys, info.Head)
	if err != nil {
		return nil, err
	}
	// The first read estimates the index size, which usually avoids a second request.
	for n := int(min(info.Size, int64(1024+16*info.Blocks))); ; {
		tail := make([]byte, n)
		got, _, err := cl.Bucket.Get(ctx, key, tail, info.Size-int64(n))
		if err != nil && (!errors.Is(err, bucket.ErrCorrupt) || got < n) { // the index has its own checksum
			return nil, err
		}
		if n, err = r.IndexBytes(tail, info.Size); err != nil {
			return nil, err
		} else if n <= len(tail) {
			return r.Index(tail, info.Size)
		}
	}
}

// errDone is returned by an edit callback when the catalog already has the desired state.
var errDone = errors.New("nothing to change")

// edit applies change to the catalog with a conditional write. If another writer got there first,
// change is called again. It may then find its own update already applied, because the response to
// a PUT can be lost. If another site has the volume, edit returns ErrOtherSite.
func (cl *Client) edit(ctx context.Context, change func(*pack.Catalogue) error) error {
	return cl.editUnfenced(ctx, func(c *pack.Catalogue) error {
		if err := cl.Writer.Check(c.Site); err != nil {
			return err
		}
		return change(c)
	})
}

// editUnfenced is like edit, for changes that every site may make. Only the active site removes the
// snapshots that have expired.
func (cl *Client) editUnfenced(ctx context.Context, change func(*pack.Catalogue) error) error {
	key := cl.Volume.Catalogue()
	for range maxTries {
		c, tag, err := cl.read(ctx)
		if err != nil {
			return err
		}
		segments, condemned, shipping := c.HeldSegments(), len(c.Garbage), c.Shipping.Held
		if refusal := change(c); refusal != nil {
			// Without a conditional PUT, only a HEAD can reveal that the catalog just read was
			// stale.
			info, err := cl.Bucket.Head(ctx, key)
			switch {
			case err != nil && !errors.Is(err, bucket.ErrNotFound):
				return err
			case info.ETag != tag:
				continue
			case errors.Is(refusal, errDone):
				return nil
			}
			return refusal
		}
		if cl.Writer.Check(c.Site) == nil {
			cl.removeAutomatic(c)
		}
		cl.condemn(c)
		cl.condemnSegments(c, segments)
		b, err := c.Seal(key, cl.Keys, rand.Reader)
		if err != nil {
			return err
		}
		if _, err = cl.Bucket.Replace(ctx, key, tag, b); errors.Is(err, bucket.ErrNoRoom) {
			return &refusedEdit{err, c.Garbage[min(condemned, len(c.Garbage)):], shipping}
		} else if !errors.Is(err, bucket.ErrChanged) {
			return err
		}
	}
	return fmt.Errorf("write %s: %w, %d times in a row; try again", key, bucket.ErrChanged, maxTries)
}

// removeAutomatic removes the automatic snapshots that are neither pinned nor the newest.
func (cl *Client) removeAutomatic(c *pack.Catalogue) {
	var kept []pack.Snapshot
	for _, s := range c.Snapshots {
		if cl.expired(c, s) {
			c.Garbage = append(c.Garbage, pack.Garbage{Manifest: s.Number, Since: cl.now()})
		} else {
			kept = append(kept, s)
		}
	}
	if len(kept) < len(c.Snapshots) {
		c.Snapshots = kept
	}
}

// expired reports whether s is an automatic snapshot that nothing needs any more.
func (cl *Client) expired(c *pack.Catalogue, s pack.Snapshot) bool {
	return s.Automatic && s.Phase == pack.Stored && s.Number != c.Newest().Number && s.Number != c.Latest().Number &&
		len(s.PinsAt(cl.now())) == 0
}

// condemn marks the packs that no snapshot holds as garbage.
func (cl *Client) condemn(c *pack.Catalogue) {
	var held []pack.Held
	for _, h := range c.Packs {
		if s := c.FindFrom(h.Upload); s != nil && h.By(s.Number) {
			held = append(held, h)
		} else {
			c.Garbage = append(c.Garbage, pack.Garbage{Packs: h.Range, Since: cl.now()})
		}
	}
	c.Packs = held
}

// remove removes a snapshot from the catalog and marks its manifest as garbage.
func (cl *Client) remove(c *pack.Catalogue, n pack.Number) {
	c.Snapshots = slices.DeleteFunc(c.Snapshots, func(s pack.Snapshot) bool { return s.Number == n })
	c.Garbage = append(c.Garbage, pack.Garbage{Manifest: n, Since: cl.now()})
}

// Stored returns the entry of snapshot n if it can be restored, and otherwise an error that
// explains why not. If n is 0, it returns pack.Catalogue.Latest.
func Stored(c *pack.Catalogue, n pack.Number) (*pack.Snapshot, error) {
	s, why := c.Find(n), ""
	switch {
	case n == 0 && c.Newest() != nil:
		return c.Latest(), nil
	case n == 0 || c.Numbers == 0:
		return nil, errNone
	case s != nil && s.Phase == pack.Stored:
		return s, nil
	case s != nil:
		why = " is still uploading, or its upload was interrupted"
	case n <= c.Numbers:
		why = " was deleted, or never finished"
	}
	return nil, fmt.Errorf("%w: %s@%d%s; available snapshots: %s", ErrNoSnapshot, c.Volume, n, why, storedNames(c))
}

func storedNames(c *pack.Catalogue) string {
	var names []string
	for _, s := range slices.Backward(c.Snapshots) {
		if s.Phase == pack.Stored {
			names = append(names, "@"+s.Number.String())
		}
	}
	if len(names) > 10 {
		names = append(names[:10], fmt.Sprintf("and %d older ones", len(names)-10))
	}
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}
