package upload

import (
	"context"
	"fmt"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
)

// An upload checks the limits of the format at three points:
//
//  1. Before it uploads anything, from estimates (checkLimits). The estimates are low, so that they do
//     not refuse a snapshot that fits.
//  2. While it uploads blocks, from the number of packs so far (checkPacks).
//  3. Before it writes the manifest, exactly (fit).

// Limit names a size limit of the bucket format. These strings are label values of a metric.
type Limit string

// The limits.
const (
	ManifestLimit Limit = "manifest" // bytes of a manifest
	PacksLimit    Limit = "packs"    // entries of a pack list
	CatalogLimit  Limit = "catalog"  // bytes of the catalog
)

// WarnPercent is the usage of a limit from which Usage.Warning reports it.
const WarnPercent = 70

const (
	fixUpgrade = "upgrade the system components and this volume's sidecars until its status.format is at least 4"
	fixFiles   = "move files to another volume, or use mode block"
	fixData    = "move data to another volume, or take a snapshot with --full"
	fixCatalog = "take a snapshot with --full, and delete older snapshots"
)

// Usage is how much of a limit a volume uses.
type Usage struct {
	Limit         Limit
	Used, Allowed int64
	Fix           string // how to stay below the limit
}

// Ratio returns the usage as a fraction of the limit.
func (u Usage) Ratio() float64 { return float64(u.Used) / float64(u.Allowed) }

// Warning returns a message for users if the usage has reached WarnPercent, and otherwise "".
func (u Usage) Warning() string {
	if 100*u.Used < WarnPercent*u.Allowed {
		return ""
	}
	return fmt.Sprintf("the volume is at %d %% of a limit above which snapshots and eviction stop: %v",
		100*u.Used/u.Allowed, u)
}

func (u Usage) String() string {
	used := fmt.Sprintf("the %s takes %d bytes", u.Limit, u.Used)
	if u.Limit == PacksLimit {
		used = fmt.Sprintf("a snapshot takes %d packs", u.Used)
	}
	return fmt.Sprintf("%s; allowed: %d; fix: %s", used, u.Allowed, u.Fix)
}

func (u *Upload) report(usage Usage) {
	if u.cfg.OnUsage != nil {
		u.cfg.OnUsage(usage)
	}
}

// refuse returns pack.ErrTooLarge, and reports the usage, if it exceeds its limit.
func (u *Upload) refuse(usage Usage) error {
	if usage.Used <= usage.Allowed {
		return nil
	}
	u.report(usage)
	return fmt.Errorf("%w: %v", pack.ErrTooLarge, usage)
}

func (u *Upload) mayPage() bool { return u.paged || u.cfg.MayPage != nil && u.cfg.MayPage() }

// packUsage returns the usage of a snapshot with n packs, if each takes infoJSON bytes in version 1.
func (u *Upload) packUsage(n, infoJSON int64) Usage {
	if u.mayPage() {
		return Usage{PacksLimit, n, pack.MaxPacks, fixData}
	}
	return Usage{ManifestLimit, n * infoJSON, u.cfg.InlineBytes, fixUpgrade}
}

// checkPacks fails if the snapshot cannot have the packs so far and the given number of new ones.
func (u *Upload) checkPacks(more int64) error {
	usage := u.packUsage(int64(len(u.packs))+more, pack.MinInfoJSON)
	if usage.Used <= usage.Allowed {
		return nil
	}
	for i := range u.packs { // the snapshot may drop those without blocks
		more += int64(min(u.packs[i].Blocks, 1))
	}
	return u.refuse(u.packUsage(more, pack.MinInfoJSON))
}

// fit pages m if it does not fit otherwise, and reports its usage.
func (u *Upload) fit(ctx context.Context, m *pack.Manifest) error {
	size := Usage{ManifestLimit, m.InlineSize(), u.cfg.InlineBytes, fixUpgrade}
	packs := Usage{PacksLimit, int64(len(m.Packs)), pack.MaxPacks, fixData}
	if u.mayPage() {
		if err := u.refuse(packs); err != nil {
			return err
		}
		if size.Used > size.Allowed {
			if err := u.addPackList(ctx, m); err != nil {
				return err
			}
		}
		size = Usage{ManifestLimit, m.PagedSize(), pack.MaxManifest, fixFiles}
	}
	u.report(packs)
	u.report(size)
	return u.refuse(size)
}

// checkLimits fails if the snapshot is expected to exceed a limit. It scans the metadata only for a
// volume that is large enough for that.
func (u *Upload) checkLimits(ctx context.Context) error {
	b, ok, err := u.cfg.Store.Get(meta.CountersKey())
	if err != nil || !ok {
		return err
	}
	counters, err := meta.DecodeCounters(b)
	if err != nil {
		return fmt.Errorf("%w: %w", store.ErrCorrupt, err)
	}
	packBytes := min(pack.Target, int64(u.cfg.PackBlocks)*record.BlockSize)
	most := u.packUsage(int64(len(u.packs))+int64(counters.Used)/packBytes, pack.MaxInfoJSON)
	if most.Used > most.Allowed {
		more, err := u.estimatePacks(ctx)
		if err == nil {
			err = u.checkPacks(more)
		}
		if err != nil {
			return err
		}
	}
	if counters.Inodes < manyInodes || u.basePages > 0 && u.basePages < maxPages*WarnPercent/100 {
		return nil
	}
	return u.checkPages(ctx)
}

const (
	// minPageJSON is a lower bound on the bytes of JSON for a typical metadata page.
	minPageJSON = 115
	maxPages    = pack.MaxManifest / minPageJSON
	// manyInodes is the number of files from which their metadata may fill maxPages.
	manyInodes = 1 << 20
)

// checkPages fails if the manifest cannot list the metadata pages.
func (u *Upload) checkPages(ctx context.Context) error {
	cut, size := pack.Pages{}, int64(0)
	err := u.cfg.Store.Each(func(key, value []byte) error {
		page, err := cut.Add(key, value)
		if page != nil {
			size, err = size+minPageJSON, ctx.Err()
		}
		return err
	})
	if err != nil {
		return err
	}
	return u.refuse(Usage{ManifestLimit, size, pack.MaxManifest, fixFiles})
}

const (
	// maxSamples is the most chunks that estimatePacks compresses. It takes at least half as many.
	maxSamples = 256
	// estimatePercent allows for the sampling error, and for packs that end beyond pack.Target.
	estimatePercent = 85
)

// estimatePacks returns a low estimate of the number of packs for the blocks to upload.
func (u *Upload) estimatePacks(ctx context.Context) (int64, error) {
	blocks, samples, err := u.sampleChanges(ctx)
	if err != nil {
		return 0, err
	}
	least := blocks / min(pack.MaxBlocks, int64(u.cfg.PackBlocks)+record.ChunkBlocks)
	most := u.packUsage(int64(len(u.packs))+blocks*record.BlockSize/pack.Target, pack.MinInfoJSON)
	if blocks == 0 || most.Used <= most.Allowed { // compression does not matter
		return least, nil
	}
	ratio, err := u.compression(ctx, samples)
	return max(least, int64(float64(blocks*record.BlockSize)*ratio)/pack.Target*estimatePercent/100), err
}

// sampleChanges returns the number of blocks to upload, and evenly spaced samples of their chunks.
func (u *Upload) sampleChanges(ctx context.Context) (blocks int64, samples []store.Want, _ error) {
	for after, chunks, every := []byte(nil), 0, 1; ; {
		wants, next, err := u.changes(ctx, after)
		for _, w := range wants {
			if chunks%every == 0 && len(samples) == maxSamples {
				for i := range maxSamples / 2 {
					samples[i] = samples[2*i]
				}
				samples, every = samples[:maxSamples/2], 2*every
			}
			if chunks%every == 0 {
				samples = append(samples, w)
			}
			chunks, blocks = chunks+1, blocks+int64(w.Blocks.Count())
		}
		if after = next; err != nil || after == nil {
			return blocks, samples, err
		}
	}
}

// compression returns the size of the samples in a pack, as a fraction of their size in the volume.
func (u *Upload) compression(ctx context.Context, samples []store.Want) (float64, error) {
	var c store.Content
	var raw, stored int64
	for _, w := range samples {
		err := ctx.Err()
		if err == nil {
			c, err = u.export(w, c)
		}
		if err == nil {
			err = u.decrypt(&c)
		}
		if err != nil {
			return 0, err
		}
		raw, stored = raw+int64(len(c.Data)), stored+pack.CompressedSize(c.Data)
	}
	return float64(stored) / float64(raw), nil
}
