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
	m.Packs = u.usedPacks(m)
	if m.DeadBlocks = u.deadBlocks; u.covered != nil { // this upload has read the indexes
		m.DeadBlocks = -m.Blocks
		for _, p := range m.Packs {
			m.DeadBlocks += int64(p.Blocks)
		}
	}
	return m, u.fit(ctx, m)
}

// usedPacks returns the packs that have blocks, or a page of m. It reuses the memory of m.Packs.
func (u *Upload) usedPacks(m *pack.Manifest) []pack.Info {
	paged := map[pack.ID]bool{}
	for i := range m.Pages {
		paged[m.Pages[i].Pack] = true
	}
	for i := range m.PackList {
		paged[m.PackList[i].Pack] = true
	}
	all := append(slices.Grow(m.Packs[:0], len(u.packs)), u.packs...)
	return slices.DeleteFunc(all, func(p pack.Info) bool { return p.Blocks == 0 && !paged[p.ID] })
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
	id, at, err := u.addPage(ctx, page)
	if err != nil {
		return err
	}
	m.Pages = append(m.Pages, pack.Page{First: slices.Clone(key), Hash: hash, Pack: id, Place: at})
	u.pages[string(hash)] = m.Pages[len(m.Pages)-1]
	return nil
}

// addPage appends a page to the pending pack, and returns its location.
func (u *Upload) addPage(ctx context.Context, page []byte) (id pack.ID, at pack.Place, err error) {
	if u.pack == nil {
		if u.pack, err = u.newPack(); err != nil {
			return id, at, err
		}
	}
	id = u.pack.id
	if at, err = u.pack.Page(page); err == nil && u.pack.Full() {
		err = u.sendPack(ctx)
	}
	return id, at, err
}

// addPackList makes m a paged manifest, and uploads the list pages that the bucket does not have yet.
// They get packs of their own, whose dead bytes are bounded as for metadata pages.
func (u *Upload) addPackList(ctx context.Context, m *pack.Manifest) error {
	var reused []pack.Page
	for page := range pack.CutPackList(m.Packs) {
		if p, ok := u.listPages[string(pack.HashPage(page))]; ok {
			reused = append(reused, pack.Page{Pack: p.Pack, Place: p.Place})
		}
	}
	sparse, usable := u.sparsePacks(reused), map[pack.ID]bool{}
	for i := range u.packs {
		if p := &u.packs[i]; p.Blocks == 0 && !sparse[p.ID] {
			usable[p.ID] = true
		}
	}
	for page, entries := range pack.CutPackList(m.Packs) {
		hash := pack.HashPage(page)
		p, ok := u.listPages[string(hash)]
		if !ok || !usable[p.Pack] {
			id, at, err := u.addPage(ctx, page)
			if err != nil {
				return err
			}
			p = pack.ListPage{Packs: entries, Hash: hash, Pack: id, Place: at}
		}
		m.PackList = append(m.PackList, p)
	}
	err := u.sendPack(ctx)
	m.Packs = u.usedPacks(m)
	return err
}
