package authority_test

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/authority"
)

func TestWatch(t *testing.T) {
	f := authority.Files{Dir: t.TempDir()}
	ctx, cancel := context.WithCancel(t.Context())
	var calls atomic.Int32
	ended := make(chan error, 1)
	go func() { ended <- f.Watch(ctx, func() { calls.Add(1) }) }()
	require.Eventually(t, func() bool { return calls.Load() == 1 }, time.Minute, time.Millisecond, "no initial callback")

	v, err := authority.New("default", "data-db-0")
	require.NoError(t, err)
	_, err = f.Update(ctx, v)
	require.NoError(t, err)
	require.Eventually(t, func() bool { return calls.Load() > 1 }, time.Minute, time.Millisecond, "no callback after the update")
	cancel()
	require.NoError(t, <-ended)

	f.Dir = filepath.Join(f.Dir, "missing")
	require.ErrorIs(t, f.Watch(t.Context(), func() { t.Error("callback for a directory that does not exist") }), os.ErrNotExist)
}
