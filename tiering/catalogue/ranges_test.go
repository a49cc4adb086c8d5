package catalogue_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

var anyOwner = catalogue.Request{Names: 1, Admit: func(pack.Owner) error { return nil }}

// TestScatteredDeadPacksFitInTheCatalog drops every other pack of 8 TiB, and all packs of another 8 TiB.
func TestScatteredDeadPacksFitInTheCatalog(t *testing.T) {
	longtest.Skip(t)
	const packs = 1 << 20
	cl, _ := clientWith(t, &pack.Catalogue{Numbers: 1, Snapshots: []pack.Snapshot{{Number: 1, Phase: pack.Stored}},
		Packs: []pack.Held{{Upload: 1, End: packs, Until: 1}}})
	_, err := cl.Begin(t.Context(), anyOwner)
	require.NoError(t, err)
	m := &pack.Manifest{Number: 2}
	for n := uint32(0); n < packs/2; n += 2 {
		m.Packs = append(m.Packs, pack.Info{ID: pack.ID{Upload: 1, N: n}})
	}
	_, err = cl.Commit(t.Context(), m, 0)
	require.NoError(t, err)
	require.NoError(t, cl.Delete(t.Context(), 1, false))
	c, err := cl.Catalogue(t.Context())
	require.NoError(t, err)
	require.LessOrEqual(t, len(c.Packs)+len(c.Garbage), pack.MaxRanges)
	for _, p := range m.Packs {
		if !c.Holds(2, p.ID) {
			require.Fail(t, "a used pack was released", p.ID)
		}
	}
	require.False(t, c.Holds(2, pack.ID{Upload: 1, N: packs / 2}))
}

// TestAFullCatalogAdmitsOnlyItsRemedy follows the advice of the refusal.
func TestAFullCatalogAdmitsOnlyItsRemedy(t *testing.T) {
	longtest.Skip(t)
	const n = 290_000
	c := &pack.Catalogue{Numbers: n, Snapshots: []pack.Snapshot{{Number: n, Phase: pack.Stored}}}
	for i := range pack.Number(n) {
		c.Packs = append(c.Packs, pack.Held{Upload: i + 1, End: 1, Until: n})
	}
	cl, _ := clientWith(t, c)
	_, err := cl.Begin(t.Context(), anyOwner)
	require.ErrorIs(t, err, pack.ErrTooLarge)
	full := anyOwner
	full.Full = true
	b, err := cl.Begin(t.Context(), full)
	require.NoError(t, err)
	_, err = cl.Commit(t.Context(), &pack.Manifest{Number: b.Number}, 0)
	require.NoError(t, err)
	require.NoError(t, cl.Delete(t.Context(), n, false))
}
