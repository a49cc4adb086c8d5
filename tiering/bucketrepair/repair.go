// Package bucketrepair checks and rebuilds the objects of a volume that can be derived from others:
//
//  1. The catalog, from the manifests, packs and log segments that a listing finds.
//  2. The pointer from the volume's key to the volume, from the key.
//  3. The volume's entries in the inventory, from the catalog and the wrapped keys.
//
// A repair never deletes a manifest, pack or segment. It replaces the catalog with a conditional
// PUT, so it may run while the volume is in use, and may be interrupted and repeated.
package bucketrepair

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
)

// DefaultHold is the suggested value of Config.Hold.
const DefaultHold = 7 * 24 * time.Hour

// Config describes the repair of one volume.
type Config struct {
	Source       *catalogue.Client // its bucket must support List
	Tenant, Name string            // namespace, and name of the volume or its claim
	// InInventory is set if the inventory must list the volume even without a group or a wrapped key.
	InInventory bool
	// Hold is how long the snapshots of a rebuilt catalog stay pinned, which gives dependent
	// volumes time to pin them again. 0 sets no such pins, and removes those of an earlier repair.
	Hold time.Duration
	// RecoveryKey is a public recovery key with which to wrap Key. If it is empty, wrapped keys are
	// only checked.
	RecoveryKey string
	Key         []byte // the volume's key; required with RecoveryKey
	DryRun      bool   // report problems without writing
}

// Finding is a problem with one object.
type Finding struct {
	Object  string `json:"object"`
	Problem string `json:"problem"`
	// Harmless is set if every restore works in spite of the problem.
	Harmless bool `json:"harmless,omitempty"`
	// NeedsRecoveryKey is set if only a repair with Config.RecoveryKey can fix the problem.
	NeedsRecoveryKey bool `json:"needsRecoveryKey,omitempty"`
	// WithoutManifest lists the snapshots that a rebuilt catalog omits although packs of them exist.
	// Either they were deleted, or their manifests are lost.
	WithoutManifest []pack.Number `json:"withoutManifest,omitempty"`
	// Unfinished is the newest snapshot, if it has packs but no manifest. The next upload replaces it.
	Unfinished pack.Number `json:"unfinished,omitempty"`
}

// Run repairs a volume's objects and returns the problems that it found. They are fixed unless
// DryRun or NeedsRecoveryKey is set. Run returns catalogue.ErrNoSnapshot if the bucket has no
// objects of the volume.
func Run(ctx context.Context, cfg Config) ([]Finding, error) {
	r := &repair{Config: cfg, now: time.Now().UTC(), inventory: &inventory.Client{Bucket: cfg.Source.Bucket,
		Tenant: cfg.Tenant, Key: func(context.Context, inventory.Volume, [][]byte) ([]byte, error) { return cfg.Key, nil }}}
	if cfg.Source.Now != nil {
		r.now = cfg.Source.Now().UTC()
	}
	c, err := r.repairCatalogue(ctx)
	if err == nil {
		err = r.repairPointer(ctx, c)
	}
	if err == nil {
		err = r.repairInventory(ctx, c)
	}
	return r.findings, err
}

type repair struct {
	Config
	now       time.Time
	inventory *inventory.Client
	objects   *objects
	returned  []pack.Number // see findReturned
	findings  []Finding
}

// repairCatalogue rebuilds the catalog if necessary, and returns the resulting catalog.
func (r *repair) repairCatalogue(ctx context.Context) (_ *pack.Catalogue, err error) {
	key := r.Source.Volume.Catalogue()
	// List the objects first, so that a catalog that is being updated is at least as new as the
	// listing.
	if r.objects, err = list(ctx, r.Source); err != nil {
		return nil, err
	}
	info, err := r.Source.Bucket.Head(ctx, key)
	if err != nil && !errors.Is(err, bucket.ErrNotFound) {
		return nil, err
	}
	old, problem, err := r.diagnose(ctx, info.ETag != "")
	if err != nil {
		return nil, err
	} else if problem == "" {
		return old, r.releaseHold(ctx, old)
	}
	c, err := r.rebuild(ctx, old)
	if err != nil {
		return nil, err
	}
	content, err := c.Seal(key, r.Source.Keys, rand.Reader)
	if err == nil && !r.DryRun {
		_, err = r.Source.Bucket.Replace(ctx, key, info.ETag, content)
	}
	if errors.Is(err, bucket.ErrChanged) && !errors.Is(err, bucket.ErrStaleKey) {
		return nil, fmt.Errorf("%w; run the repair again", err)
	} else if err != nil {
		return nil, err
	}
	r.findings = append(r.findings, Finding{Object: key, Problem: problem, WithoutManifest: r.withoutManifest(c),
		Unfinished: unfinished(c)})
	return c, nil
}

// diagnose returns the readable contents of the catalog and the reason to rebuild it, which is
// empty if the catalog is intact.
func (r *repair) diagnose(ctx context.Context, exists bool) (_ *pack.Catalogue, problem string, _ error) {
	c, err := r.Source.Catalogue(ctx)
	if errors.Is(err, pack.ErrDamaged) { // the object may be intact, and only the response corrupt
		c, err = r.Source.Catalogue(ctx)
	}
	if err == nil {
		r.returned, err = r.findReturned(ctx, c)
	}
	switch {
	case err == nil && r.objects.highestNumber() > c.Numbers:
		return c, fmt.Sprintf("outdated: it ends at snapshot %d, and there are objects of snapshot %d",
			c.Numbers, r.objects.highestNumber()), nil
	case err == nil && len(r.returned) > 0:
		return c, fmt.Sprintf("outdated: the manifest of snapshot %d was put back", r.returned[0]), nil
	case err == nil:
		return c, "", nil
	case !errors.Is(err, catalogue.ErrNeedsRepair) && (exists || len(r.objects.encrypted) == 0 ||
		!errors.Is(err, catalogue.ErrNoSnapshot)):
		return nil, "", err
	case exists:
		return &pack.Catalogue{}, "corrupt", nil
	}
	return &pack.Catalogue{}, "missing", r.objects.checkKey(ctx, r.Source)
}

func (r *repair) releaseHold(ctx context.Context, c *pack.Catalogue) error {
	held := func(s pack.Snapshot) bool {
		return slices.ContainsFunc(s.PinsAt(r.now), func(p pack.Pin) bool { return p.ID == catalogue.RepairPin })
	}
	if r.Hold > 0 || !slices.ContainsFunc(c.Snapshots, held) {
		return nil
	}
	for _, s := range c.Snapshots {
		if held(s) && !r.DryRun {
			if err := r.Source.Unpin(ctx, s.Number, catalogue.RepairPin); err != nil {
				return err
			}
		}
	}
	r.findings = append(r.findings, Finding{Object: r.Source.Volume.Catalogue(),
		Problem: "has the pins of an earlier repair", Harmless: true})
	return nil
}

func (r *repair) repairPointer(ctx context.Context, c *pack.Catalogue) error {
	s := r.Source
	if s.Keys == nil || c.Newest() == nil { // the first upload writes the pointer
		return nil
	}
	key, problem := pack.PointerKey(s.Keys), "missing"
	content, info, err := s.Bucket.GetAll(ctx, key, pack.MaxDocument)
	if err == nil {
		// the pointer may refer to an earlier volume with this key
		if _, err = pack.OpenPointer(content, s.Keys); err == nil {
			return nil
		}
		problem = "corrupt"
	} else if errors.Is(err, bucket.ErrDamaged) {
		problem = "corrupt"
		if info, err = s.Bucket.Head(ctx, key); err != nil {
			return err
		}
	} else if !errors.Is(err, bucket.ErrNotFound) {
		return err
	}
	if content, err = (pack.Pointer{Volume: s.Volume}).Seal(s.Keys, rand.Reader); err == nil && !r.DryRun {
		_, err = s.Bucket.Replace(ctx, key, info.ETag, content)
	}
	if err == nil {
		r.findings = append(r.findings, Finding{Object: key, Problem: problem, Harmless: true})
	}
	return err
}

func (r *repair) repairInventory(ctx context.Context, c *pack.Catalogue) error {
	faults, err := r.inventory.Repair(ctx, inventory.Evidence{
		Volume:    inventory.Volume{Name: r.Name, ID: r.Source.Volume, KeyID: r.Source.Keys.ID()},
		Catalogue: c, Objects: r.objects.other, Required: r.InInventory, RecoveryKey: r.RecoveryKey,
	}, r.DryRun)
	for _, f := range faults {
		r.findings = append(r.findings, Finding{Object: f.Object, Problem: f.Problem, NeedsRecoveryKey: f.LostKey})
	}
	return err
}
