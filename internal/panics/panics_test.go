package panics_test

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/panics"
)

func TestWaitReturnsAnError(t *testing.T) {
	var g panics.Group
	g.Go(func() error { return io.EOF })
	require.ErrorIs(t, g.Wait(), io.EOF)
}

func TestAPanicReachesTheWaiterAndCancelsTheOthers(t *testing.T) {
	g, ctx := panics.WithContext(t.Context())
	g.Go(func() error { <-ctx.Done(); return nil })
	g.Go(func() error { panic("out of range") })
	defer func() {
		cause, _ := recover().(error)
		require.ErrorContains(t, cause, "out of range")
		require.ErrorContains(t, cause, "panics_test.go", "the stack of the goroutine that has panicked")
	}()
	_ = g.Wait()
}
