// Package move copies a tenant's objects from one bucket to another. It needs no keys, and never writes
// to the source, so an interruption loses nothing.
//
//  1. Prepare copies the objects that are written once, while the source is in use. The target lists
//     none of them yet.
//  2. The caller stops the writers of the source.
//  3. Finish copies what is new, then each catalog after its objects, and the inventory last. Whatever
//     the target lists is therefore complete.
//
// The target may already have volumes of the tenant, and even earlier or later versions of the same
// volumes. lineage.go decides which version is kept.
package move

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
)

// ErrConflict means that the target has other content under the same name, which is never overwritten.
var ErrConflict = errors.New("the new bucket already has other data")

// pointers is the key prefix of the pointers from encryption keys to volumes.
const pointers = "key"

// Config configures a Move. All fields are required.
type Config struct {
	Tenant   string
	From, To *bucket.Bucket // the tenant's parts of the buckets; From must be able to list
	FromURL  string
	// Progress is called concurrently with the size of each object that has been verified in the target.
	Progress func(bytes int64)
}

// Move is the copy of one tenant's objects. Its methods must not be called concurrently, and may be
// repeated after an error.
type Move struct {
	cfg Config

	mu sync.Mutex
	// verified holds the objects that are known to be in the target, by folder and key. The value is
	// true if this Move has written the object.
	verified map[string]map[string]bool
}

// New returns a Move. It sends no request.
func New(cfg Config) *Move { return &Move{cfg: cfg, verified: map[string]map[string]bool{}} }

// Size returns the size of the objects that Config.Progress reports.
func (m *Move) Size(ctx context.Context) (int64, error) {
	_, bytes, err := m.volumes(ctx)
	return bytes, err
}

// volumes reports for each volume with objects in the source whether it has a snapshot's manifest, and
// returns the size of these objects without catalogs.
func (m *Move) volumes(ctx context.Context) (hasSnapshot map[pack.Volume]bool, bytes int64, _ error) {
	hasSnapshot = map[pack.Volume]bool{}
	err := m.cfg.From.List(ctx, pack.Volumes, func(o bucket.Object) {
		if id, ok := pack.VolumeOf(o.Key); ok {
			_, isManifest := id.ParseManifestKey(o.Key)
			if hasSnapshot[id] = hasSnapshot[id] || isManifest; o.Key != id.Catalogue() {
				bytes += o.Size
			}
		}
	})
	return hasSnapshot, bytes, inSource(err)
}

// Prepare copies the bulk of the data, and detects conflicts.
func (m *Move) Prepare(ctx context.Context) error { return m.pass(ctx, false) }

// Finish completes the copy. The target then has everything that the source had when Finish was called.
func (m *Move) Finish(ctx context.Context) error { return m.pass(ctx, true) }

// pass reads each document before the objects that it refers to. The copy is thus complete even if
// another cluster keeps writing to the source.
func (m *Move) pass(ctx context.Context, final bool) error {
	listed, err := (&inventory.Client{Bucket: m.cfg.From, Tenant: m.cfg.Tenant}).Read(ctx)
	if err != nil {
		return inSource(err)
	}
	hasSnapshot, _, err := m.volumes(ctx)
	if err != nil {
		return err
	}
	there, err := m.target().Read(ctx)
	if err != nil {
		return inTarget(err)
	}
	newer, deleted := map[pack.Volume]bool{}, there.DeletedIn(listed)
	for _, id := range slices.Sorted(maps.Keys(hasSnapshot)) {
		v := sourceVolume{id: id, listed: listed.Volume(id) != nil, hasSnapshot: hasSnapshot[id]}
		if newer[id], err = m.copyVolume(ctx, v, deleted[id], final); err != nil {
			return fmt.Errorf("volume %s: %w", id, err)
		}
	}
	if err := m.copyFolder(ctx, pointers); err != nil {
		return err
	}
	if err = m.target().Merge(ctx, listed, newer, !final); errors.Is(err, inventory.ErrNameTaken) {
		return fmt.Errorf("%w: %w", ErrConflict, err)
	}
	return inTarget(err)
}

func (m *Move) target() *inventory.Client {
	return &inventory.Client{Bucket: m.cfg.To, Tenant: m.cfg.Tenant}
}

// sourceVolume is a volume with objects in the source.
type sourceVolume struct {
	id          pack.Volume
	listed      bool // by the inventory
	hasSnapshot bool
}

// ErrLostCatalog means that the source lists a volume whose catalog is missing.
var ErrLostCatalog = errors.New("the previous bucket has lost the catalog; fix: run remora bucket repair there")

// copyVolume reports whether it has left the volume alone, because the target has a newer version. deleted
// names the volume's groups that only the target lists, as after an earlier move in the other direction.
func (m *Move) copyVolume(ctx context.Context, v sourceVolume, deleted []string, final bool) (newer bool, _ error) {
	id := v.id
	from, err := readVersion(ctx, m.cfg.From, id)
	if err != nil {
		return false, inSource(err)
	}
	to, err := readVersion(ctx, m.cfg.To, id)
	if err != nil {
		return false, inTarget(err)
	}
	switch {
	case from.catalog == nil && v.listed && v.hasSnapshot:
		return false, ErrLostCatalog
	case to.catalog == nil || from.supersedes(to, m.cfg.FromURL):
	case from.catalog == nil && v.listed:
		return false, ErrLostCatalog
	case from.catalog == nil || to.descendsFrom(from):
		return true, nil
	default:
		return false, fmt.Errorf("%w: both buckets have changed the volume's snapshots", ErrConflict)
	}
	if err := m.copyFolder(ctx, pack.Volumes+"/"+string(id)); err != nil || !final || from.catalog == nil {
		return false, err
	}
	if len(deleted) > 0 { // the new catalog may lack their snapshots
		if err := m.target().Unlist(ctx, deleted); err != nil {
			return false, inTarget(err)
		}
	}
	return false, inTarget(to.replace(ctx, m.cfg.To, from, m.cfg.FromURL))
}

func inSource(err error) error { return in("previous", err) }
func inTarget(err error) error { return in("new", err) }

func in(which string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("in the %s bucket: %w", which, err)
}
