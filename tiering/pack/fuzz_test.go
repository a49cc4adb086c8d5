package pack

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// FuzzDecodeIndex, like the other targets in this file, calls a decoder directly. In production the
// input is authenticated first, so only a bug or a holder of the key can produce invalid input.

func FuzzDecodeIndex(f *testing.F) {
	w := &Writer{}
	p := part(rand.New(random(1)), 3, 2)
	index := slices.Concat([]byte{1, 0, 0, 0, 1, 0, 0, 0}, make([]byte, indexHead-8), []byte{10, 0, 0, 0, 2, 0})
	f.Add(append(index, p.append(w.parts)...), int64(HeadSize+10))
	f.Fuzz(func(t *testing.T, b []byte, end int64) {
		x, err := decodeIndex(b, end)
		if err != nil {
			require.ErrorIs(t, err, ErrDamaged)
			return
		}
		blocks, parts := 0, []byte{}
		for _, p := range x.Parts {
			p.Seals = p.Names()
			parts = p.append(parts)
			blocks += len(p.Seals)
		}
		require.Equal(t, b[len(b)-len(parts):], parts)
		for _, fr := range x.frames {
			require.LessOrEqual(t, fr.offset+int64(fr.length), end)
			blocks -= fr.blocks
		}
		require.Zero(t, blocks)
	})
}

func FuzzDecodeFrame(f *testing.F) {
	_, s, err := newSealer("x", packMagic, nil, random(1))
	require.NoError(f, err)
	for _, content := range []string{"", "abc", string(make([]byte, 5000))} {
		s.seal(nil, framePage, 0, []byte(content))
		f.Add(append([]byte(nil), s.plain...))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		head, _, err := newSealer("x", packMagic, nil, random(1))
		require.NoError(t, err)
		s, err := openSealer("x", packMagic, nil, head)
		require.NoError(t, err)
		if content, err := s.decode([]byte("before"), b, 1<<16); err == nil {
			require.LessOrEqual(t, len(content), 1<<16+6)
			require.Equal(t, "before", string(content[:6]))
		}
	})
}

func FuzzNextPair(f *testing.F) {
	p := Pages{}
	_, _ = p.Add([]byte("key"), []byte("value"))
	_, _ = p.Add([]byte("kez"), nil)
	f.Add(p.Last())
	f.Fuzz(func(t *testing.T, b []byte) {
		again, before := Pages{}, 0
		for rest := b; len(rest) > 0; {
			k, v, next, err := NextPair(rest)
			if err != nil {
				require.ErrorIs(t, err, ErrDamaged)
				return
			}
			full, err := again.Add(k, v)
			require.NoError(t, err)
			before += len(full)
			rest = next
		}
		require.Equal(t, len(b), before+len(again.Last()))
	})
}

func FuzzDocuments(f *testing.F) {
	for _, v := range []any{sampleManifest(), sampleCatalogue()} {
		b, err := json.Marshal(v)
		require.NoError(f, err)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		same := func(v, again any) {
			written, err := json.Marshal(v)
			require.NoError(t, err)
			require.NoError(t, json.Unmarshal(written, again))
			rewritten, err := json.Marshal(again)
			require.NoError(t, err)
			require.Equal(t, string(written), string(rewritten))
		}
		if m := (&Manifest{}); json.Unmarshal(b, m) == nil && m.check() == nil {
			for _, p := range m.Pages {
				at := slices.IndexFunc(m.Packs, func(i Info) bool { return i.ID == p.Pack })
				require.GreaterOrEqual(t, at, 0)
				require.LessOrEqual(t, p.Offset+int64(p.Length), m.Packs[at].Size)
			}
			same(m, &Manifest{})
		}
		if c := (&Catalogue{}); json.Unmarshal(b, c) == nil && c.check() == nil {
			for _, s := range c.Snapshots {
				require.Equal(t, s, *c.Find(s.Number))
			}
			same(c, &Catalogue{})
		}
	})
}
