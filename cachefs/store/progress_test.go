package store_test

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
)

// duringScan is a context that calls do when a scan checks it for cancellation.
type duringScan struct {
	context.Context
	do func()
}

func (c duringScan) Err() error {
	c.do()
	return c.Context.Err()
}

// TestRebuildCompletesWhileChunksAreReplaced overwrites a whole chunk while Progress is scanning.
// That frees the blob which the scan sees, but nothing is absent.
func TestRebuildCompletesWhileChunksAreReplaced(t *testing.T) {
	rng := rand.New(rand.NewPCG(7, 7))
	v, a := newSealed(t, rng)
	defer v.fs.Close()
	v.create()
	v.write(v.inos[0], 0, record.ChunkSize)
	v.applyAll()
	c := newReplica(t, rng, v.key)
	require.NoError(t, c.install(a))
	c.open(v, a.store.Position().Index)

	p, err := c.store.Filler.Progress(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, record.ChunkSize, p.AbsentBytes)
	require.False(t, c.store.Filler.Complete())

	c.store.Filler.FillAll(c.fetchAll(a))
	require.NoError(t, c.store.Filler.SaveFilled())
	scanned := a.all()[0].Blob
	p, err = c.store.Filler.Progress(duringScan{t.Context(), sync.OnceFunc(func() {
		v.write(v.inos[0], 0, record.ChunkSize)
		v.applyAll()
		c.apply(v, a.store.Position().Index)
	})})
	require.NoError(t, err)
	require.NotEqual(t, scanned, a.all()[0].Blob)
	require.Zero(t, p.AbsentBytes)
	require.True(t, c.store.Filler.Complete())
}
