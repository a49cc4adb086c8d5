package upload

import (
	"context"
	"errors"
	"io"
	"iter"
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/panics"
	"github.com/remora-storage/remora/internal/readbudget"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

// reconcile decides which of the inherited packs the snapshot uses.
func (u *Upload) reconcile(ctx context.Context, names []pack.Range, base *pack.Manifest) error {
	u.since = applied(u.cfg.Store.Position())
	packs, err := u.find(ctx, names, base)
	if err != nil {
		return err
	}
	kept, err := u.keepLive(ctx, slices.DeleteFunc(packs, u.isLost), false)
	if err == nil && kept.sparse() {
		_, err = u.keepLive(ctx, u.packs, true)
	}
	if errors.Is(err, readbudget.ErrExhausted) { // uploading everything again takes less memory
		u.covered, u.packs, u.pages = newCovered(), nil, map[string]pack.Page{}
		readbudget.Release(ctx, readbudget.Reuse)
		return nil
	}
	return err
}

// pageBytes estimates the memory for a page apart from its key.
const pageBytes = 384

// keepLive reads the indexes of packs, newest first as a restore does. It drops the packs that are
// mostly dead and, if compact is set, also the sparse ones. The live blocks of dropped packs are
// uploaded again. It returns the usage of the packs that it keeps.
func (u *Upload) keepLive(ctx context.Context, packs []pack.Info, compact bool) (kept usage, _ error) {
	u.covered, u.packs, u.pages = newCovered(), nil, map[string]pack.Page{}
	slices.Reverse(packs)
	for info, read := range u.indexes(ctx, packs) {
		index, err := read.index, read.err
		if u.unusable(err) {
			continue
		} else if err != nil {
			return kept, err
		}
		with, used, err := u.compare(index)
		if err != nil {
			return kept, err
		}
		// compare returns zero usage for a pack from a diverged history, which a restore must never
		// read.
		if info.Blocks = index.Blocks; info.Blocks > 0 && used.live == 0 || used.mostlyDead() || compact && used.sparse() {
			continue
		}
		kept = usage{kept.live + used.live, kept.total + used.total}
		u.covered.add(with)
		for _, p := range index.Pages {
			p.Pack = info.ID
			u.pages[string(p.Hash)] = p
		}
		memory := u.covered.bytes() + int64(len(u.pages)*pageBytes)
		if err := readbudget.Hold(ctx, readbudget.Reuse, memory); err != nil {
			return kept, err
		}
		info.Chunks = index.Chunks
		u.packs = append(u.packs, info)
	}
	slices.Reverse(u.packs)
	return kept, nil
}

// indexRequests is the number of concurrent index downloads. Speed matters because the shipped log
// has a gap while a new sidecar reads the indexes.
const indexRequests = 16

type readIndex struct {
	index *pack.Index
	err   error
}

// indexes downloads the indexes of packs and yields them in the order of packs.
func (u *Upload) indexes(ctx context.Context, packs []pack.Info) iter.Seq2[pack.Info, readIndex] {
	return func(yield func(pack.Info, readIndex) bool) {
		for batch := range slices.Chunk(packs, indexRequests) {
			var read [indexRequests]readIndex
			var requests panics.Group
			for i, info := range batch {
				requests.Go(func() error {
					read[i].index, read[i].err = u.catalogue.Index(ctx, info)
					return nil
				})
			}
			_ = requests.Wait() // the errors are in read
			for i, info := range batch {
				if !yield(info, read[i]) {
					return
				}
			}
		}
	}
}

// find returns the size and header of each named pack that exists in the bucket.
func (u *Upload) find(ctx context.Context, names []pack.Range, base *pack.Manifest) ([]pack.Info, error) {
	known := make(map[pack.ID]*pack.Info, len(base.Packs))
	for i := range base.Packs {
		known[base.Packs[i].ID] = &base.Packs[i]
	}
	packs := make([]pack.Info, 0, len(base.Packs))
	for _, r := range names {
		ended := false
		for id := range r.IDs() {
			var p pack.Info
			if inBase := known[id]; inBase != nil {
				p = *inBase
			} else if ended {
				continue
			} else {
				p = pack.Info{ID: id, Head: make([]byte, pack.HeadSize)}
				_, object, err := u.cfg.Bucket.Get(ctx, u.cfg.Volume.Pack(id), p.Head, 0)
				if errors.Is(err, bucket.ErrNotFound) || u.unusable(err) {
					ended = true // packs are uploaded in order, so later ones exist only if base has them
					continue
				} else if err != nil {
					return nil, err
				}
				p.Size = object.Size
			}
			packs = append(packs, p)
		}
	}
	return packs, nil
}

// unusable reports whether err means that an object is missing or corrupt, and logs it if so. The
// upload then continues without the object.
func (u *Upload) unusable(err error) bool {
	if !slices.ContainsFunc([]error{bucket.ErrNotFound, bucket.ErrCorrupt, io.ErrUnexpectedEOF, pack.ErrDamaged,
		pack.ErrWrongKey}, func(kind error) bool { return errors.Is(err, kind) }) {
		return false
	}
	u.cfg.Logger.Error("skipping a missing or corrupt bucket object for this snapshot; "+
		"run remora bucket verify to find the affected older snapshots", "volume", u.cfg.Name, "err", err)
	return true
}

// compare returns the coverage that the pack's blobs will have if the pack is kept, and the usage
// of the pack's blocks.
func (u *Upload) compare(index *pack.Index) (with blobCoverage, used usage, err error) {
	if known, err := u.owner(index.Owner.Incarnation); err != nil || !known.Equal(index.Owner) {
		// The pack is from a diverged history, where the same seal names may identify different
		// blocks.
		return nil, used, err
	}
	with = blobCoverage{}
	for i := range index.Parts {
		p, c := &index.Parts[i], coverage{}
		used.total += index.StoredBytes(p, p.Blocks)
		if newer := u.covered.partly[p.Blob]; newer != nil {
			c = *newer
		} else if u.covered.complete(p.Blob) {
			continue
		}
		row, err := u.row(p)
		if err != nil {
			return nil, used, err
		} else if row.Blob != p.Blob {
			continue
		}
		current := p.Blocks.And(row.Blocks).Without(c.any)
		if row.Last != p.Last {
			if current, err = u.unchanged(p, current); err != nil {
				return nil, used, err
			}
		}
		used.live += index.StoredBytes(p, current)
		with[p.Blob] = &coverage{any: c.any.Or(p.Blocks), current: c.current.Or(current)}
		if with[p.Blob].current == row.Blocks {
			with[p.Blob] = nil
		}
	}
	return with, used, nil
}

// row returns the store's metadata row for the part's chunk, or the zero value if there is none.
func (u *Upload) row(p *pack.Part) (meta.Chunk, error) {
	b, ok, err := u.cfg.Store.Get(meta.ChunkKey(p.Ino, p.Chunk))
	if err != nil || !ok {
		return meta.Chunk{}, err
	}
	return meta.DecodeChunk(b)
}

// unchanged returns the subset of the given blocks whose seals in the part match those in the
// store. A replica that is still being rebuilt has no seals for its missing blocks, so those blocks
// are uploaded again.
func (u *Upload) unchanged(p *pack.Part, of meta.Bitmap) (same meta.Bitmap, err error) {
	names, missing := p.Names(), store.Want{Ino: p.Ino, Chunk: p.Chunk, Blob: p.Blob}
	for _, was := range names {
		if !of.Has(was.Block) {
			continue
		}
		absent := new(store.AbsentError)
		seals, err := u.cfg.Store.Seals(p.Blob, was.Block, 1)
		if errors.As(err, &absent) {
			missing.Blocks.Set(was.Block)
			continue
		} else if err != nil {
			return same, err
		}
		if pack.SameWrite(&seals[0], &was) && seals[0].CRC == was.CRC {
			same.Set(was.Block)
		}
	}
	known, err := u.absentSeals(missing)
	for _, was := range names {
		if s, ok := known[was.Block]; ok && pack.SameWrite(&s, &was) && s.CRC == was.CRC {
			same.Set(was.Block)
		}
	}
	return same, err
}
