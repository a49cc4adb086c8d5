package upload

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/readbudget"
	"github.com/remora-storage/remora/tiering/pack"
)

// manifest uploads the metadata pages that the bucket does not have yet, and returns the snapshot's
// manifest.
func (u *Upload) manifest(ctx context.Context) (*pack.Manifest, error) {
	m, err := u.scanPages(ctx)
	if err == nil && u.dropSparsePages(m.Pages) {
		m, err = u.scanPages(ctx)
	}
	if err == nil {
		err = u.sendPack(ctx)
	}
	if err != nil {
		return nil, err
	}
	paged := map[pack.ID]bool{}
	for i := range m.Pages {
		paged[m.Pages[i].Pack] = true
	}
	m.Packs = slices.DeleteFunc(slices.Clone(u.packs), func(p pack.Info) bool { return p.Blocks == 0 && !paged[p.ID] })
	if m.DeadBlocks = u.deadBlocks; u.covered != nil { // this upload has read the indexes
		m.DeadBlocks = -m.Blocks
		for _, p := range m.Packs {
			m.DeadBlocks += int64(p.Blocks)
		}
	}
	return m, nil
}

// scanPages splits the metadata into pages and adds the new pages to packs. The returned manifest
// does not list any packs yet.
func (u *Upload) scanPages(ctx context.Context) (*pack.Manifest, error) {
	at := u.cfg.Store.Position()
	owner, err := u.writer(at.Acceptance.Incarnation)
	if err != nil {
		return nil, err
	}
	m := &pack.Manifest{Number: u.number, Time: cmp.Or(u.cfg.Time, u.cfg.Now()).UTC(),
		Class: u.cfg.Class, Size: u.cfg.Size,
		Volume: u.cfg.Name, Name: u.cfg.SnapshotName, Schedule: u.cfg.Schedule, Automatic: u.cfg.Automatic,
		Position: pack.Position{Index: at.Index, Owner: owner, Seq: at.Acceptance.Last}}
	if err := meta.CheckNotReverting(u.cfg.Store.Get); errors.Is(err, meta.ErrReverting) {
		m.Revert = pack.RevertPartial
	} else if err != nil {
		return nil, err
	} else if u.cfg.Reverted {
		m.Revert = pack.RevertComplete
	}
	cut := pack.Pages{}
	chunks, _ := meta.ChunkRange()
	err = u.cfg.Store.Each(func(key, value []byte) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		if key[0] == chunks[0] {
			row, err := meta.DecodeChunk(value)
			if err != nil {
				return err
			}
			m.Blocks += int64(row.Blocks.Count())
		}
		page, err := cut.Add(key, value)
		if err != nil || page == nil {
			return err
		}
		return u.page(ctx, m, page)
	})
	if last := cut.Last(); err == nil && last != nil {
		err = u.page(ctx, m, last)
	}
	return m, err
}

// page adds a metadata page to the manifest, and also to a pack if the bucket does not have it yet.
func (u *Upload) page(ctx context.Context, m *pack.Manifest, page []byte) error {
	key, _, _, err := pack.NextPair(page)
	if err != nil {
		return err
	}
	u.listedBytes += int64(pageBytes + len(key))
	if err := readbudget.Hold(ctx, readbudget.Pages, u.listedBytes); err != nil {
		return err
	}
	hash := pack.HashPage(page)
	if known, ok := u.pages[string(hash)]; ok {
		known.First = slices.Clone(key)
		m.Pages = append(m.Pages, known)
		return nil
	}
	if u.pack == nil {
		if u.pack, err = u.newPack(); err != nil {
			return err
		}
	}
	at, err := u.pack.Page(page)
	if err != nil {
		return err
	}
	m.Pages = append(m.Pages, pack.Page{First: append([]byte(nil), key...), Hash: hash, Pack: u.pack.id, Place: at})
	u.pages[string(hash)] = m.Pages[len(m.Pages)-1]
	if !u.pack.Full() {
		return nil
	}
	return u.sendPack(ctx)
}
