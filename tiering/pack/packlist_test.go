package pack

import (
	"bytes"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
)

// fullPacks returns the entries of n packs with 16 consecutive chunks each.
func fullPacks(upload Number, n int) (packs []Info) {
	for i := range uint64(n) {
		packs = append(packs, Info{ID: ID{upload, uint32(i)}, Size: Target, Blocks: 4096,
			Head: bytes.Repeat([]byte{byte(i)}, HeadSize), Chunks: Chunks{[2]uint64{2, 16 * i}, [2]uint64{2, 16*i + 15}}})
	}
	return packs
}

// samplePagedManifest returns a paged manifest, and the only page of its pack list.
func samplePagedManifest() (m *Manifest, page []byte) {
	m = sampleManifest()
	m.Pages, m.Packs = m.Pages[:1], slices.Concat(fullPacks(1, 2), m.Packs[1:], fullPacks(3, 1))
	for b, n := range CutPackList(m.Packs) {
		page, m.PackList = bytes.Clone(b), []ListPage{{n, HashPage(b), ID{2, 1}, Place{4, 148, 50}}}
	}
	return m, page
}

func TestGoldenPagedObjects(t *testing.T) {
	golden := func(name string, now []byte, err error) []byte {
		require.NoError(t, err)
		if *update {
			require.NoError(t, os.WriteFile("testdata/"+name, now, 0o644))
		}
		b, err := os.ReadFile("testdata/" + name)
		require.NoError(t, err)
		return b
	}
	want, page := samplePagedManifest()
	require.Equal(t, page, golden("pack-list-page", page, nil))
	b, err := want.Seal(volume.Manifest(3), keys(t, 1), random(2))
	b = golden("paged-manifest", b, err)
	require.EqualValues(t, PagedFormatVersion, b[4])
	m, err := OpenManifest(volume.Manifest(3), bytes.Clone(b), keys(t, 1))
	require.NoError(t, err)
	require.Len(t, m.Packs, 1)
	require.NoError(t, m.LoadPackList(func(int) ([]byte, error) { return page, nil }))
	require.Equal(t, want, m)
	b[4] = FormatVersion
	_, err = OpenManifest(volume.Manifest(3), b, keys(t, 1))
	require.ErrorIs(t, err, ErrDamaged)

	catalog := sampleFencedCatalog()
	catalog.Snapshots[0].Paged = true
	b, err = catalog.Seal(volume.Catalogue(), nil, random(3))
	b = golden("catalog-with-paged-manifest", b, err)
	require.EqualValues(t, PagedCatalogVersion, b[4])
	c, err := OpenCatalogue(volume.Catalogue(), b, nil)
	require.NoError(t, err)
	require.Equal(t, catalog, c)
}

func TestInvalidPackListsAreRejected(t *testing.T) {
	for name, spoil := range map[string]func(m *Manifest){
		"page in an unlisted pack": func(m *Manifest) { m.PackList[0].Pack.N++ },
		"page beyond its pack":     func(m *Manifest) { m.PackList[0].Offset = 199 },
		"other page":               func(m *Manifest) { m.PackList[0].Hash[0]++ },
		"wrong count":              func(m *Manifest) { m.PackList[0].Packs++ },
		"page listed twice":        func(m *Manifest) { m.PackList = append(m.PackList, m.PackList[0]) },
		"pack listed twice":        func(m *Manifest) { m.Packs = append(m.Packs, Info{ID: ID{3, 0}, Size: 99, Head: m.Packs[0].Head}) },
		"too many packs": func(m *Manifest) {
			m.PackList[0].Packs = maxListEntries
			m.PackList = slices.Repeat(m.PackList, MaxPacks/maxListEntries+1)
		},
	} {
		m, page := samplePagedManifest()
		m = m.stored()
		spoil(m)
		if m.check() == nil {
			require.ErrorIs(t, m.LoadPackList(func(int) ([]byte, error) { return page, nil }), ErrDamaged, name)
			require.Less(t, m.ListedPacks(), MaxPacks, name)
		}
	}
	require.EqualValues(t, InfoBytes, unsafe.Sizeof(Info{})+HeadSize)
}

func TestPackListsSharePages(t *testing.T) {
	packs, before := fullPacks(1, 50_000), map[string]bool{}
	for page := range CutPackList(packs) {
		before[string(page)] = true
	}
	changed := 0
	for page := range CutPackList(slices.Concat(packs[:100], packs[200:], fullPacks(2, 1))) {
		if !before[string(page)] {
			changed++
		}
	}
	require.Greater(t, len(before), 20)
	require.LessOrEqual(t, changed, 3)
}

func TestChunkTreeAgreesWithAScan(t *testing.T) {
	rng := rand.New(random(1))
	for _, n := range []int{0, 1, fanout, fanout + 1, 700} {
		packs := slices.Concat(fullPacks(1, n), fullPacks(2, n/2), fullPacks(3, n))
		for range n / 20 {
			packs[rng.IntN(len(packs))].Blocks, packs[rng.IntN(len(packs))].Chunks = 0, Chunks{}
		}
		tree := NewChunkTree(packs)
		for range 200 {
			ino, chunk := meta.Ino(2+rng.IntN(10)/9), rng.Uint64N(uint64(17*n+1))
			var want []*Info
			for i, p := range slices.Backward(packs) {
				if p.Blocks > 0 && p.Chunks.MayHave(ino, chunk) {
					want = append(want, &packs[i])
				}
			}
			require.Equal(t, want, slices.Collect(tree.Packs(ino, chunk)))
		}
	}
}

func FuzzPackList(f *testing.F) {
	_, page := samplePagedManifest()
	f.Add(page)
	f.Fuzz(func(t *testing.T, page []byte) {
		packs, err := appendListPage(nil, page)
		if err != nil {
			return
		}
		again := slices.Clone(page[:listHead])
		for i := range packs {
			require.NoError(t, packs[i].check())
			again = packs[i].append(again)
		}
		require.Equal(t, page, again)
	})
}
