package restore_test

import (
	"context"
	mrand "math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/readbudget"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// TestUploadWithinAMemoryBudget checks that an upload does without earlier packs if it lacks the memory
// to compare them, and that its list of metadata pages counts against the budget.
func TestUploadWithinAMemoryBudget(t *testing.T) {
	const chunks = 200
	m := newMachine(t, mrand.New(mrand.NewPCG(6, 53)), faulty.New())
	m.cfg.PackBlocks = pack.MaxBlocks
	uploadWith := func(bytes int64) (pack.Snapshot, error) {
		ctx, end := readbudget.New().Begin(t.Context(), "shop")
		defer end()
		// Documents fit into what their kinds already hold, so the rest is left for the upload's own state.
		require.NoError(t, readbudget.Hold(ctx, readbudget.Manifest, 1<<20))
		require.NoError(t, readbudget.Hold(ctx, readbudget.Catalog, readbudget.TenantBytes-1<<20-bytes))
		return snapshot.Create(ctx, m.cfg, m.Group(), func(context.Context) error { return m.Sync() })
	}
	file := m.chunks("file", chunks)
	_, err := uploadWith(100)
	require.ErrorIs(t, err, readbudget.ErrExhausted)
	require.ErrorContains(t, err, string(readbudget.Pages))
	m.uploadedBlocks()
	for chunk := range chunks { // a chunk takes memory while its blocks are in several packs
		m.overwrite(file, chunk, 0, 1)
	}
	m.uploadedBlocks()

	for bytes, want := range map[int64]int{1 << 20: 0, 10 << 10: 8 * chunks} {
		m.moveTo(m.image())
		s, err := uploadWith(bytes)
		require.NoError(t, err)
		require.Equal(t, want, m.sent(s), "with %d bytes", bytes)
	}
}
