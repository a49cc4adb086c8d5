package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/browse"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
)

// tenantBucket is a namespace's prefix in a bucket.
type tenantBucket struct {
	w              *world
	url, namespace string
	objects        *faulty.Endpoint // without its own faults
	direct         *bucket.Bucket   // never fails
	everListed     []inventory.Group
	volumes        []pack.Volume // those that have had a catalog

	// These hold decoded objects, by the address of their stored content.
	inventories map[*byte]*inventory.Inventory
	catalogs    map[*byte]*pack.Catalogue
	manifests   map[*byte]*storedSnapshot
}

func (w *world) bucket(url, namespace string) *tenantBucket {
	for _, b := range w.buckets {
		if b.url == url && b.namespace == namespace {
			return b
		}
	}
	b := &tenantBucket{w: w, url: url, namespace: namespace, objects: faulty.New(),
		inventories: map[*byte]*inventory.Inventory{}, catalogs: map[*byte]*pack.Catalogue{},
		manifests: map[*byte]*storedSnapshot{}}
	b.direct = bucket.New(b.objects, bucket.Config{})
	w.buckets = append(w.buckets, b)
	return b
}

// relay is a bucket.Endpoint with faults. The requests of nodes pass no gate, and are not retried.
type relay struct {
	w         *world
	from      *incarnation // nil for a node
	namespace string
	ref       volume.BucketRef
}

func (c *incarnation) openBucket(namespace, class string) *bucket.Bucket {
	// Pauses of 1 ns leave no room for jitter, which the seed does not control.
	return bucket.New(relay{c.w, c, namespace, volume.BucketRef(class)},
		bucket.Config{Patience: 3 * time.Second, FirstPause: 1, MaxPause: 1})
}

func (w *world) nodeBucket(namespace string, ref volume.BucketRef) *bucket.Bucket {
	return bucket.New(relay{w, nil, namespace, ref}, bucket.Config{Patience: 1})
}

func (r relay) begin(ctx context.Context, key string) (*tenantBucket, error) {
	if r.from != nil {
		if err := r.from.await(ctx, string(r.ref)+" "+key, 0); err != nil {
			return nil, err
		}
	}
	if time.Now().Before(r.w.faults.bucketDown) {
		r.w.count("effect: a bucket request times out")
		return nil, r.fail(ctx, key, 2*time.Second)
	}
	if r.w.strikes(r.w.faults.bucketFlaky, "effect: a bucket request fails") {
		return nil, r.fail(ctx, key, time.Second)
	}
	return r.w.resolve(r.namespace, r.ref)
}

func (r relay) beginWrite(ctx context.Context, key string) (*tenantBucket, error) {
	b, err := r.begin(ctx, key)
	if err == nil && r.w.isPaused(r.ref) {
		r.w.count("effect: a write meets a paused bucket")
		return nil, r.fail(ctx, key, time.Second)
	}
	return b, err
}

func (r relay) List(ctx context.Context, folder, token string) ([]bucket.Object, string, error) {
	b, err := r.begin(ctx, folder)
	if err != nil {
		return nil, "", err
	}
	return b.objects.List(ctx, folder, token)
}

func (r relay) fail(ctx context.Context, key string, after time.Duration) error {
	if r.from != nil {
		if err := r.from.await(ctx, "timeout "+string(r.ref)+key, after); err != nil {
			return err
		}
	}
	return bucket.ErrUnavailable
}

// wrote completes a write that has taken effect.
func (r relay) wrote(ctx context.Context, b *tenantBucket, verb, key string) error {
	r.w.changed = true
	if id, ok := pack.VolumeOf(key); ok && key == id.Catalogue() && !slices.Contains(b.volumes, id) {
		b.volumes = append(b.volumes, id)
	}
	if key == "inventory/"+b.namespace {
		for _, g := range b.inventory().Groups {
			if !slices.ContainsFunc(b.everListed, func(old inventory.Group) bool { return g.Same(&old) }) {
				b.everListed = append(b.everListed, g)
			}
		}
	}
	if r.w.events != nil {
		by := "a node"
		if r.from != nil {
			by = processOf(ctx).name
		}
		r.w.log("  %s: %s %s/%s/%s %s", by, verb, b.url, b.namespace, key, b.describe(key))
	}
	if r.from == nil {
		return nil
	}
	if r.w.strikes(r.w.faults.bucketFlaky, "effect: a bucket response is lost") {
		return r.fail(ctx, key, time.Second)
	}
	return r.from.wrote(ctx)
}

func (r relay) Put(ctx context.Context, key string, body bucket.Body, c bucket.Condition) (tag bucket.ETag, _ error) {
	b, err := r.beginWrite(ctx, key)
	if err == nil {
		tag, err = b.objects.Put(ctx, key, body, c)
	}
	if err == nil {
		err = r.wrote(ctx, b, "put", key)
	}
	return tag, err
}

func (r relay) Get(ctx context.Context, key string, p []byte, offset int64, same bucket.ETag) (int, bucket.Info, error) {
	b, err := r.begin(ctx, key)
	if err != nil {
		return 0, bucket.Info{}, err
	}
	return b.objects.Get(ctx, key, p, offset, same)
}

func (r relay) Head(ctx context.Context, key string) (bucket.Info, error) {
	b, err := r.begin(ctx, key)
	if err != nil {
		return bucket.Info{}, err
	}
	return b.objects.Head(ctx, key)
}

func (r relay) Delete(ctx context.Context, key string) error {
	b, err := r.beginWrite(ctx, key)
	if err == nil {
		err = b.objects.Delete(ctx, key)
	}
	if err == nil {
		err = r.wrote(ctx, b, "delete", key)
	}
	return err
}

// inventory returns the current inventory, which the caller must not modify.
func (b *tenantBucket) inventory() *inventory.Inventory {
	content := b.objects.Object("inventory/" + b.namespace)
	if content == nil {
		return &inventory.Inventory{}
	}
	if b.inventories[&content[0]] == nil {
		inv, err := (&inventory.Client{Bucket: b.direct, Tenant: b.namespace}).Read(b.w.ctx)
		must(err)
		b.inventories[&content[0]] = inv
	}
	return b.inventories[&content[0]]
}

// catalog returns a volume's current catalog, or nil if it is lost or no key opens it.
func (b *tenantBucket) catalog(id pack.Volume) *pack.Catalogue {
	content := b.objects.Object(id.Catalogue())
	if content == nil {
		return nil
	}
	if b.catalogs[&content[0]] == nil {
		if key, err := b.w.storedKey(string(id)); err == nil {
			if c, err := pack.OpenCatalogue(id.Catalogue(), slices.Clone(content), sealKeys(key, b.namespace)); err == nil {
				b.catalogs[&content[0]] = c
			}
		}
	}
	return b.catalogs[&content[0]]
}

// describe summarizes an inventory or a catalog.
func (b *tenantBucket) describe(key string) (text string) {
	if id, ok := pack.VolumeOf(key); ok && key == id.Catalogue() && b.catalog(id) != nil {
		for _, s := range b.catalog(id).Snapshots {
			text += fmt.Sprintf(" @%d:%s", s.Number, s.Phase)
			for _, p := range s.Pins {
				text += fmt.Sprintf("[%.28s]", p.ID)
			}
		}
	} else if key == "inventory/"+b.namespace {
		for _, g := range b.inventory().Groups {
			text += fmt.Sprintf(" %.24s:deleting=%t", g.Name, g.Deleting)
		}
	}
	return text
}

// snapshotRef locates a snapshot.
type snapshotRef struct {
	in     *tenantBucket
	volume pack.Volume
	number pack.Number
}

func (r snapshotRef) String() string {
	return fmt.Sprintf("%s/%s/%s@%d", r.in.url, r.in.namespace, r.volume, r.number)
}

// storedSnapshot is what was read from the objects of a snapshot.
type storedSnapshot struct {
	version version
	epoch   uint64
	size    int64
	key     []byte
	packs   []string
}

// read returns a snapshot's content, using only the keys that the cluster still has. A catalog that
// is lost is no obstacle, because a repair rebuilds it.
func (r snapshotRef) read() (*storedSnapshot, error) {
	key, err := r.in.w.storedKey(string(r.volume))
	if err != nil {
		return nil, err
	}
	return r.readWith(key)
}

func (r snapshotRef) readWith(key []byte) (_ *storedSnapshot, err error) {
	b := r.in
	if c := b.catalog(r.volume); c != nil {
		if _, err := catalogue.Stored(c, r.number); err != nil {
			return nil, err
		}
	}
	manifest := b.objects.Object(r.volume.Manifest(r.number))
	if manifest == nil {
		return nil, fmt.Errorf("snapshot %v has no manifest", r)
	}
	s := b.manifests[&manifest[0]]
	if s == nil || !slices.Equal(s.key, key) {
		if s, err = r.download(sealKeys(key, b.namespace)); err != nil {
			return nil, fmt.Errorf("read snapshot %v: %w", r, err)
		}
		s.key, b.manifests[&manifest[0]] = key, s
	}
	for _, name := range s.packs {
		if b.objects.Object(name) == nil {
			return nil, fmt.Errorf("snapshot %v lacks its pack %s", r, name)
		}
	}
	return s, nil
}

func (r snapshotRef) download(keys *seal.Keys) (*storedSnapshot, error) {
	ctx, source := r.in.w.ctx, &catalogue.Client{Bucket: r.in.direct, Volume: r.volume, Keys: keys}
	m, err := source.Manifest(ctx, r.number)
	if err != nil {
		return nil, err
	}
	s := &storedSnapshot{size: m.Size, epoch: uint64(m.Position.Epoch)}
	for _, p := range m.Packs {
		s.packs = append(s.packs, r.volume.Pack(p.ID))
	}
	return s, browse.New(browse.Config{Catalogue: source}).Read(ctx, pack.Snapshot{Number: r.number},
		func(im cachefs.Image) error {
			text, _, err := im.Get(versionKey())
			n, invalid := strconv.Atoi(string(text))
			s.version = version(n)
			return errors.Join(err, invalid)
		})
}

func (w *world) class(name string) *v1alpha1.VolumeClass {
	return find[*v1alpha1.VolumeClass](w.api.objects, "", name)
}
