package pack

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
)

// A manifest in version 1 lists all its packs, at about 170 bytes of JSON each. A paged manifest keeps
// the packs with blocks in a pack list instead:
//
//  1. CutPackList splits those packs into list pages. Boundaries depend on pack IDs, not on positions,
//     so consecutive snapshots share most pages.
//  2. The upload stores new list pages in packs, like metadata pages, and sets Manifest.PackList.
//  3. Manifest.Seal writes only the packs that contain pages.
//  4. A reader opens the manifest, and then calls Manifest.LoadPackList. Afterwards, Manifest.Packs is the
//     same as in version 1.

const (
	// PagedFormatVersion is the format version of a manifest that has a pack list.
	PagedFormatVersion = 2
	// PagedCatalogVersion is the format version of a catalog that lists such a manifest. Older releases
	// then refuse the whole volume, instead of beginning an upload or a repair that they cannot finish.
	PagedCatalogVersion = 3

	// MaxPacks is the maximum number of packs in a pack list. 16 TiB of incompressible data take 1,048,576
	// full packs, and dead blocks multiply that by at most 2.5.
	MaxPacks = 3_000_000
	// InfoBytes is the memory of an entry of Manifest.Packs, including its header.
	InfoBytes = 88 + HeadSize

	listVersion    = 1
	listHead       = 12
	listEntry      = 20 + HeadSize + 32
	minListEntries = 256
	maxListEntries = 4096
)

var listMagic = [4]byte{'R', 'M', 'P', 'L'}

// ListPage locates a page of a pack list.
type ListPage struct {
	Packs int    `json:"packs"` // number of entries
	Hash  []byte `json:"hash"`
	Pack  ID     `json:"pack"`
	Place
}

// Compare orders pack IDs by their age, oldest first.
func (id ID) Compare(other ID) int {
	return cmp.Or(cmp.Compare(id.Upload, other.Upload), cmp.Compare(id.N, other.N))
}

// CutPackList yields the list pages for those packs that have blocks, each with its number of entries.
// A page is valid until the next one is yielded.
func CutPackList(packs []Info) iter.Seq2[[]byte, int] {
	return func(yield func([]byte, int) bool) {
		page, n := append(slices.Clone(listMagic[:]), listVersion, 0, 0, 0, 0, 0, 0, 0), 0
		flush := func() bool {
			binary.LittleEndian.PutUint32(page[8:], uint32(n))
			more := yield(page, n)
			page, n = page[:listHead], 0
			return more
		}
		for i := range packs {
			if packs[i].Blocks == 0 {
				continue
			}
			page, n = packs[i].append(page), n+1
			id := page[len(page)-listEntry:][:12]
			if (n == maxListEntries || n >= minListEntries && record.Checksum(id)%1024 == 0) && !flush() {
				return
			}
		}
		if n > 0 {
			flush()
		}
	}
}

func (p *Info) append(b []byte) []byte {
	le := binary.LittleEndian
	b = le.AppendUint32(le.AppendUint64(b, uint64(p.ID.Upload)), p.ID.N)
	b = le.AppendUint32(le.AppendUint32(b, uint32(p.Size)), uint32(p.Blocks))
	b = append(b, p.Head...)
	for _, v := range [...]uint64{p.Chunks.First[0], p.Chunks.First[1], p.Chunks.Last[0], p.Chunks.Last[1]} {
		b = le.AppendUint64(b, v)
	}
	return b
}

// appendListPage decodes a list page and appends its entries to packs, which they must follow in order.
func appendListPage(packs []Info, page []byte) ([]Info, error) {
	le := binary.LittleEndian
	if len(page) < listHead || [4]byte(page) != listMagic || le.Uint32(page[4:]) != listVersion {
		return nil, fmt.Errorf("invalid header %x", page[:min(len(page), 8)])
	}
	n := int(le.Uint32(page[8:]))
	if n == 0 || n > maxListEntries || len(page) != listHead+n*listEntry {
		return nil, fmt.Errorf("%d bytes cannot hold %d entries", len(page), n)
	}
	heads := make([]byte, 0, n*HeadSize)
	for e := range slices.Chunk(page[listHead:], listEntry) {
		heads = append(heads, e[20:20+HeadSize]...)
		c := e[20+HeadSize:]
		p := Info{ID: ID{Number(le.Uint64(e)), le.Uint32(e[8:])}, Size: int64(le.Uint32(e[12:])),
			Blocks: int(le.Uint32(e[16:])), Head: slices.Clip(heads[len(heads)-HeadSize:]),
			Chunks: Chunks{[2]uint64{le.Uint64(c), le.Uint64(c[8:])}, [2]uint64{le.Uint64(c[16:]), le.Uint64(c[24:])}}}
		if err := p.check(); err != nil {
			return nil, err
		}
		if p.Blocks == 0 || len(packs) > 0 && packs[len(packs)-1].ID.Compare(p.ID) >= 0 {
			return nil, fmt.Errorf("pack %v has no blocks, or is out of order", p.ID)
		}
		packs = append(packs, p)
	}
	return packs, nil
}

// Paged reports whether the manifest has a pack list.
func (m *Manifest) Paged() bool { return len(m.PackList) > 0 }

// ListedPacks returns the number of entries in the pack list.
func (m *Manifest) ListedPacks() (n int) {
	for i := range m.PackList {
		n += m.PackList[i].Packs
	}
	return n
}

// LoadPackList completes m.Packs of a manifest that was just opened. read returns the content of
// m.PackList[i], and is called in order. LoadPackList changes m only if it succeeds.
func (m *Manifest) LoadPackList(read func(i int) ([]byte, error)) error {
	if !m.Paged() {
		return nil
	}
	packs := make([]Info, 0, m.ListedPacks()+len(m.Packs))
	for i, at := range m.PackList {
		page, err := read(i)
		if err != nil {
			return err
		}
		if string(HashPage(page)) != string(at.Hash) || len(page) != listHead+at.Packs*listEntry {
			err = fmt.Errorf("it does not match the manifest of snapshot %d", m.Number)
		} else {
			packs, err = appendListPage(packs, page)
		}
		if err != nil {
			return fmt.Errorf("%w: page %d of the pack list, in pack %v: %w", ErrDamaged, i, at.Pack, err)
		}
	}
	all, err := mergePacks(packs, m.Packs)
	if err != nil {
		return fmt.Errorf("%w: manifest of snapshot %d: %w", ErrDamaged, m.Number, err)
	}
	m.Packs = all
	return nil
}

// mergePacks merges the sorted packs of a manifest into those of its pack list, in the spare capacity
// of listed.
func mergePacks(listed, own []Info) ([]Info, error) {
	i, all := len(listed)-1, listed[:len(listed)+len(own)]
	for j := len(own) - 1; j >= 0; j-- {
		for ; i >= 0 && all[i].ID.Compare(own[j].ID) > 0; i-- {
			all[i+j+1] = all[i]
		}
		if i >= 0 && all[i].ID == own[j].ID {
			return nil, fmt.Errorf("pack %v is listed twice", own[j].ID)
		}
		all[i+j+1] = own[j]
	}
	return all, nil
}

// stored returns the manifest as it is written to the bucket.
func (m *Manifest) stored() *Manifest {
	if !m.Paged() {
		return m
	}
	return m.withoutBlockPacks()
}

func (m *Manifest) withoutBlockPacks() *Manifest {
	root := *m
	root.Packs = nil
	for i := range m.Packs {
		if m.Packs[i].Blocks == 0 {
			root.Packs = append(root.Packs, m.Packs[i])
		}
	}
	return &root
}

// checkPackList validates the stored form of a paged manifest. sizes has the size of each of m.Packs.
func (m *Manifest) checkPackList(sizes map[ID]int64) error {
	for i := 0; i < len(m.Packs) && m.Paged(); i++ {
		if m.Packs[i].Blocks > 0 || i > 0 && m.Packs[i-1].ID.Compare(m.Packs[i].ID) >= 0 {
			return fmt.Errorf("pack %v belongs in the pack list, or is out of order", m.Packs[i].ID)
		}
	}
	for i := range m.PackList {
		p := &m.PackList[i]
		if p.Packs <= 0 || p.Packs > maxListEntries || len(p.Hash) != HashSize || !p.within(sizes[p.Pack]) ||
			p.Length > frameHead+listHead+p.Packs*listEntry+tagSize {
			return fmt.Errorf("page %d of the pack list is invalid, or outside the listed packs", i)
		}
	}
	if n := m.ListedPacks(); n > MaxPacks {
		return fmt.Errorf("the pack list has %d entries; allowed: %d", n, MaxPacks)
	}
	return nil
}

// checkListed verifies that a reader can load the packs that Seal omits.
func (m *Manifest) checkListed() error {
	n := 0
	for i := range m.Packs {
		if err := m.Packs[i].check(); err != nil {
			return err
		}
		if i > 0 && m.Packs[i-1].ID.Compare(m.Packs[i].ID) >= 0 {
			return fmt.Errorf("pack %v is out of order", m.Packs[i].ID)
		}
		n += min(m.Packs[i].Blocks, 1)
	}
	if n != m.ListedPacks() {
		return fmt.Errorf("the pack list has %d entries, but %d packs have blocks", m.ListedPacks(), n)
	}
	return nil
}
