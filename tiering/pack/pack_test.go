package pack

import (
	"bytes"
	"flag"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
)

var update = flag.Bool("update", false, "rewrite golden files")

const volume = Volume("0b5ad1c4-2f7e")

var owner = Owner{5, 6, bytes.Repeat([]byte{7}, seal.SaltSize)}

func random(seed uint64) *rand.ChaCha8 { return rand.NewChaCha8([32]byte{byte(seed)}) }

func keys(t testing.TB, seed uint64) *seal.Keys {
	key := make([]byte, seal.KeySize)
	_, _ = random(seed).Read(key)
	k, err := seal.New(key, "tenant")
	require.NoError(t, err)
	return k
}

// part returns a part with random block positions whose data is either compressible or random.
func part(rng *rand.Rand, blob record.BlobID, blocks int) *Part {
	p := &Part{Ino: 7, Chunk: uint64(blob), Blob: blob, Last: meta.Change{Epoch: 3, Seq: 1 << 40}}
	for _, b := range rng.Perm(record.ChunkBlocks)[:blocks] {
		p.Blocks.Set(uint32(b))
	}
	noise := rng.IntN(2) == 0
	for b := range uint32(record.ChunkBlocks) {
		if !p.Blocks.Has(b) {
			continue
		}
		block := bytes.Repeat([]byte{byte(b), byte(blob)}, record.BlockSize/2)
		if noise {
			_, _ = random(rng.Uint64()).Read(block)
		}
		p.Data = append(p.Data, block...)
		p.Seals = append(p.Seals, record.Seal{Incarnation: 9, Seq: record.Seq(rng.Uint64N(1 << 48)), N: uint16(rng.Uint32()), CRC: rng.Uint32(), Origin: blob, Block: b})
	}
	return p
}

func write(t testing.TB, object string, k *seal.Keys, parts []*Part, pages ...[]byte) (whole []byte, info Info, places []Place) {
	var out bytes.Buffer
	w, err := NewWriter(&out, object, k, random(uint64(len(parts))))
	require.NoError(t, err)
	require.True(t, w.Empty())
	for i, p := range parts {
		if i < len(pages) {
			at, err := w.Page(pages[i])
			require.NoError(t, err)
			places = append(places, at)
		}
		require.NoError(t, w.Add(p))
		require.False(t, w.Empty())
	}
	info, err = w.Close(owner)
	require.NoError(t, err)
	require.EqualValues(t, out.Len(), info.Size)
	require.Error(t, w.Add(part(rand.New(random(1)), 1, 1)), "closed")
	return out.Bytes(), info, places
}

// TestPack checks that parts and pages round-trip through a pack, with and without a key, and also
// when the reader skips some parts.
func TestPack(t *testing.T) {
	object := volume.Pack(ID{4, 2})
	for seed := range uint64(8) {
		rng := rand.New(rand.NewPCG(seed, 1))
		k := keys(t, seed)
		if seed%4 == 3 {
			k = nil
		}
		var parts []*Part
		for i := range 12 {
			parts = append(parts, part(rng, record.BlobID(i+1), 1+rng.IntN(1+rng.IntN(record.ChunkBlocks))))
		}
		pages := [][]byte{bytes.Repeat([]byte("page"), 60000), []byte("another")}
		whole, info, places := write(t, object, k, parts, pages...)
		r, err := NewReader(object, k, info.Head)
		require.NoError(t, err)
		n, err := r.IndexBytes(whole[len(whole)-8:], info.Size)
		require.NoError(t, err)
		index, err := r.Index(bytes.Clone(whole[len(whole)-n:]), info.Size)
		require.NoError(t, err)
		require.Equal(t, owner, index.Owner)
		for i, at := range places {
			require.Equal(t, Page{Hash: HashPage(pages[i]), Place: at}, index.Pages[i])
			page, err := r.Page(at, bytes.Clone(whole[at.Offset:at.Offset+int64(at.Length)]))
			require.NoError(t, err)
			require.Equal(t, pages[i], page)
		}
		i, left := 0, rng.Uint32()
		require.NoError(t, r.Parts(whole, func(p *Part, read func() error) error {
			want := *parts[i]
			if left>>i&1 == 0 {
				require.NoError(t, read())
			} else {
				want.Data = nil
			}
			require.Equal(t, &want, p)
			i++
			return nil
		}))
		require.Equal(t, len(parts), i)
	}
}

// TestCompressed checks that blocks of several blobs share frames and are compressed.
func TestCompressed(t *testing.T) {
	var parts []*Part
	for blob := range record.BlobID(64) {
		p := &Part{Blob: blob + 1, Blocks: meta.Bitmap{1}, Data: bytes.Repeat([]byte("remora"), 700)[:record.BlockSize]}
		p.Seals = []record.Seal{{Origin: blob + 1}}
		parts = append(parts, p)
	}
	whole, _, _ := write(t, "x", nil, parts)
	require.Less(t, len(whole), 64*record.BlockSize/20)
}

// TestFull checks that a full pack stays readable, however well its blocks compress.
func TestFull(t *testing.T) {
	for _, noise := range []bool{false, true} {
		var out bytes.Buffer
		w, err := NewWriter(&out, "x", nil, random(1))
		require.NoError(t, err)
		rng := rand.New(random(2))
		blocks := 0
		for blob := record.BlobID(1); !w.Full(); blob++ {
			p := part(rng, blob, record.ChunkBlocks)
			if !noise {
				clear(p.Data)
			} else {
				_, _ = random(uint64(blob)).Read(p.Data)
			}
			require.NoError(t, w.Add(p))
			blocks += record.ChunkBlocks
		}
		info, err := w.Close(owner)
		require.NoError(t, err)
		require.Equal(t, blocks, info.Blocks)
		require.Equal(t, noise, info.Size >= Target)
		require.Less(t, info.Size, int64(MaxSize))
		r, err := NewReader("x", nil, info.Head)
		require.NoError(t, err)
		require.NoError(t, r.Parts(out.Bytes(), func(p *Part, _ func() error) error { blocks -= len(p.Seals); return nil }))
		require.Zero(t, blocks)
	}
}

// TestCorruptPackIsRejected checks that modified or truncated packs, and packs stored under another
// name, fail to read.
func TestCorruptPackIsRejected(t *testing.T) {
	rng := rand.New(random(3))
	k := keys(t, 1)
	object := volume.Pack(ID{1, 1})
	good, info, _ := write(t, object, k, []*Part{part(rng, 1, 40), part(rng, 2, 3)})
	read := func(object string, k *seal.Keys, b []byte) error {
		r, err := NewReader(object, k, b[:min(len(b), len(info.Head))])
		if err != nil {
			return err
		}
		return r.Parts(b, func(_ *Part, read func() error) error { return read() })
	}
	require.NoError(t, read(object, k, bytes.Clone(good)))
	for range 400 {
		b := bytes.Clone(good)
		b[rng.IntN(len(b))] ^= 1 << rng.IntN(8)
		require.Error(t, read(object, k, b))
		b = bytes.Clone(good)
		require.ErrorIs(t, read(object, k, b[:rng.IntN(len(b))]), ErrDamaged)
	}
	require.ErrorIs(t, read(volume.Pack(ID{1, 2}), k, bytes.Clone(good)), ErrDamaged,
		"content stored under another object's name")
	require.ErrorIs(t, read(object, keys(t, 2), bytes.Clone(good)), ErrWrongKey)
	require.ErrorIs(t, read(object, nil, bytes.Clone(good)), ErrWrongKey)
	newer := bytes.Clone(good)
	newer[4]++
	require.ErrorIs(t, read(object, k, newer), ErrNewer)

	w, err := NewWriter(&bytes.Buffer{}, object, k, random(5))
	require.NoError(t, err)
	p := part(rng, 5, 2)
	p.Seals[1].Origin = 4
	require.ErrorContains(t, w.Add(p), "blob 4", "a pack cannot store the seal of another blob")
	p = part(rng, 5, 2)
	p.Data = p.Data[1:]
	require.Error(t, w.Add(p))
}

// TestSalts checks that identical content is encrypted with a different key each time.
func TestSalts(t *testing.T) {
	rng, k := random(4), keys(t, 1)
	p := part(rand.New(random(1)), 1, 3)
	heads := map[string]bool{}
	for range 3 {
		w, err := NewWriter(&bytes.Buffer{}, "x", k, rng)
		require.NoError(t, err)
		require.NoError(t, w.Add(p))
		info, err := w.Close(owner)
		require.NoError(t, err)
		heads[string(info.Head)] = true
	}
	c := Catalogue{}
	for range 3 {
		b, err := c.Seal("x", k, rng)
		require.NoError(t, err)
		heads[string(b[:HeadSize])] = true
	}
	require.Len(t, heads, 6)
}

// TestPages checks that pages contain all keys in order, and that removing a key changes only
// nearby pages.
func TestPages(t *testing.T) {
	type pair struct{ key, value []byte }
	pairs := make([]pair, 40000)
	rng := rand.New(random(5))
	for i := range pairs {
		pairs[i] = pair{meta.InodeKey(meta.Ino(i + 1)), make([]byte, 60+rng.IntN(80))}
	}
	pairs[20].value = make([]byte, maxValue)
	cut := func(pairs []pair) (pages [][]byte) {
		p := Pages{}
		for _, kv := range pairs {
			full, err := p.Add(kv.key, kv.value)
			require.NoError(t, err)
			if full != nil {
				pages = append(pages, full)
			}
		}
		return append(pages, p.Last())
	}
	before := cut(pairs)
	require.Greater(t, len(before), 8)
	known := map[string]bool{}
	i := 0
	for _, page := range before {
		require.LessOrEqual(t, len(page), MaxPage)
		known[string(HashPage(page))] = true
		for rest := page; len(rest) > 0; i++ {
			var k, v []byte
			var err error
			k, v, rest, err = NextPair(rest)
			require.NoError(t, err)
			require.Equal(t, pairs[i].key, k)
			require.Equal(t, pairs[i].value, v)
		}
	}
	require.Equal(t, len(pairs), i)
	changed := 0
	for _, page := range cut(append(append([]pair(nil), pairs[:7000]...), pairs[7001:]...)) {
		if !known[string(HashPage(page))] {
			changed++
		}
	}
	require.NotZero(t, changed)
	require.LessOrEqual(t, changed, 3, "of %d pages", len(before))
	_, err := (&Pages{}).Add(nil, nil)
	require.Error(t, err)
}

func TestNames(t *testing.T) {
	for _, s := range []string{"1-0", "18446744073709551615-4294967295"} {
		id, err := ParseID(s)
		require.NoError(t, err)
		require.Equal(t, s, id.String())
	}
	for _, s := range []string{"", "1", "1-", "-1", "01-1", "1-+1", "1-4294967296", "1-1-1"} {
		_, err := ParseID(s)
		require.ErrorContains(t, err, s)
	}
	for _, s := range []string{"", "0", "-1", "01", "x"} {
		_, err := ParseNumber(s)
		require.Error(t, err, s)
	}
	n, err := ParseNumber("12")
	require.NoError(t, err)
	require.Equal(t, "v/"+string(volume)+"/snapshot/12", volume.Manifest(n))
	for _, s := range []string{"", "a/b", "..", "a b", "ä"} {
		_, err := ParseVolume(s)
		require.Error(t, err, s)
	}
	v, err := ParseVolume(string(volume))
	require.NoError(t, err)
	require.Equal(t, volume, v)
}

func sampleManifest() *Manifest {
	head := append(append([]byte{}, packMagic[:]...), make([]byte, HeadSize-4)...)
	return &Manifest{Number: 3, Time: time.Unix(1_700_000_000, 5).UTC(), Position: Position{77, owner, 7}, Class: "fast", Size: 1 << 40, Blocks: 9,
		Pages: []Page{{First: []byte{1}, Hash: HashPage([]byte("a")), Pack: ID{2, 1}, Place: Place{3, 48, 100}},
			{First: []byte{1, 2}, Hash: HashPage([]byte("b")), Pack: ID{1, 0}, Place: Place{0, 148, 7}}},
		Packs: []Info{{ID: ID{1, 0}, Size: 500, Blocks: 9, Head: head}, {ID: ID{2, 1}, Size: 200, Head: head}}}
}

func sampleCatalogue() *Catalogue {
	at := time.Unix(1_700_000_000, 0).UTC()
	return &Catalogue{Volume: "default/data-db-0", Numbers: 4, Owner: owner,
		Snapshots: []Snapshot{
			{Number: 1, Phase: Stored, Time: at, Bytes: 4096, Sent: 5000, Pins: []Pin{{ID: "id", For: "copy-0", Until: at}}},
			{Number: 4, Phase: Uploading, Time: at}},
		Packs:   []Held{{Range{1, 0, 2}, 4}, {Range{1, 2, 3}, 1}, {Range{4, 0, 64}, 4}},
		Garbage: []Garbage{{Manifest: 2, Since: at}, {Packs: Range{2, 0, 5}, Deleted: true, Since: at}}}
}

// TestGolden checks that objects written by earlier releases remain readable.
func TestGolden(t *testing.T) {
	k := keys(t, 1)
	parts := []*Part{part(rand.New(random(1)), 1, 2), part(rand.New(random(2)), 2, 1)}
	golden := func(name string, now func() []byte) []byte {
		name = filepath.Join("testdata", name)
		if *update {
			require.NoError(t, os.MkdirAll("testdata", 0o755))
			require.NoError(t, os.WriteFile(name, now(), 0o644))
		}
		b, err := os.ReadFile(name)
		require.NoError(t, err)
		return b
	}
	object := volume.Pack(ID{1, 0})
	whole := golden("pack", func() []byte { b, _, _ := write(t, object, k, parts, []byte("a page")); return b })
	r, err := NewReader(object, k, whole)
	require.NoError(t, err)
	page, err := r.Page(Place{0, 48, 0}, bytes.Clone(whole[48:48+5+6+16]))
	require.NoError(t, err)
	require.Equal(t, "a page", string(page))
	require.NoError(t, r.Parts(whole, func(p *Part, read func() error) error {
		require.NoError(t, read())
		require.Equal(t, parts[0], p)
		parts = parts[1:]
		return nil
	}))
	require.Empty(t, parts)

	m, err := OpenManifest(volume.Manifest(3), golden("manifest", func() []byte {
		b, err := sampleManifest().Seal(volume.Manifest(3), k, random(2))
		require.NoError(t, err)
		return b
	}), k)
	require.NoError(t, err)
	require.Equal(t, sampleManifest(), m)
	c, err := OpenCatalogue(volume.Catalogue(), golden("catalogue", func() []byte {
		b, err := sampleCatalogue().Seal(volume.Catalogue(), nil, random(3))
		require.NoError(t, err)
		return b
	}), nil)
	require.NoError(t, err)
	require.Equal(t, sampleCatalogue(), c)
	c, err = OpenCatalogue(volume.Catalogue(), golden("catalog-with-site", func() []byte {
		b, err := sampleFencedCatalog().Seal(volume.Catalogue(), nil, random(3))
		require.NoError(t, err)
		return b
	}), nil)
	require.NoError(t, err)
	require.Equal(t, sampleFencedCatalog(), c)
	p, err := OpenPointer(golden("pointer", func() []byte {
		b, err := Pointer{Volume: volume}.Seal(k, random(4))
		require.NoError(t, err)
		return b
	}), k)
	require.NoError(t, err)
	require.Equal(t, volume, p.Volume)
	origin := Origin{Bucket: "s3://b", Volume: volume, Number: 3, Key: []byte("key"), Tenant: "t", Pin: "pin"}
	o, err := OpenOrigin(golden("origin", func() []byte {
		b, err := origin.Seal(k, random(5))
		require.NoError(t, err)
		return b
	}), k)
	require.NoError(t, err)
	require.Equal(t, origin, o)
}

// TestInvalidDocumentsAreRejected checks that inconsistent manifests and catalogs are rejected,
// such as a manifest with a page in an unlisted pack.
func TestInvalidDocumentsAreRejected(t *testing.T) {
	for name, spoil := range map[string]func(m *Manifest){
		"no number":                       func(m *Manifest) { m.Number = 0 },
		"pack not listed":                 func(m *Manifest) { m.Packs = m.Packs[:1] },
		"pack listed twice":               func(m *Manifest) { m.Packs[1] = m.Packs[0] },
		"page beyond the end of its pack": func(m *Manifest) { m.Pages[0].Offset = 150 },
		"pages not sorted":                func(m *Manifest) { m.Pages[0].First = []byte{9} },
		"no head":                         func(m *Manifest) { m.Packs[0].Head = nil },
	} {
		m := sampleManifest()
		spoil(m)
		_, err := m.Seal("x", nil, random(1))
		require.Error(t, err, name)
		b, err := sealDocument("x", manifestMagic, m, nil, random(1))
		require.NoError(t, err)
		_, err = OpenManifest("x", b, nil)
		require.ErrorIs(t, err, ErrDamaged, name)
	}
	c := sampleCatalogue()
	require.Equal(t, Number(1), c.Newest().Number)
	require.Equal(t, Uploading, c.Find(4).Phase)
	require.Nil(t, c.Find(2))
	for name, spoil := range map[string]func(c *Catalogue){
		"unassigned number":  func(c *Catalogue) { c.Numbers = 3 },
		"unknown phase":      func(c *Catalogue) { c.Snapshots[0].Phase = "x" },
		"no names reserved":  func(c *Catalogue) { c.Packs = c.Packs[:2] },
		"pack held twice":    func(c *Catalogue) { c.Packs[1].First = 1 },
		"held and garbage":   func(c *Catalogue) { c.Garbage[1].Packs = Range{1, 2, 9} },
		"stored and garbage": func(c *Catalogue) { c.Garbage[0].Manifest = 1 },
	} {
		c := sampleCatalogue()
		spoil(c)
		_, err := c.Seal("x", nil, random(1))
		require.Error(t, err, name)
	}
	b, err := sampleCatalogue().Seal("x", nil, random(1))
	require.NoError(t, err)
	_, err = OpenManifest("x", b, nil)
	require.ErrorIs(t, err, ErrDamaged, "a catalogue must not be accepted as a manifest")
}

// TestDecodeKeepsItsBuffer checks that decode reuses its output buffer, so that a restore does not
// allocate for each frame.
func TestDecodeKeepsItsBuffer(t *testing.T) {
	_, s, err := newSealer("x", packMagic, nil, random(1))
	require.NoError(t, err)
	s.seal(nil, framePage, 0, make([]byte, 5000))
	b, err := s.decode(make([]byte, 0, 1<<20), s.plain, 5000)
	require.NoError(t, err)
	require.Equal(t, 1<<20, cap(b))
}
