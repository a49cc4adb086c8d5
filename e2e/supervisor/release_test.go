package supervisor

import (
	"errors"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestCached checks that clones share one build of each commit, and that a failed build is not kept.
func TestCached(t *testing.T) {
	t.Setenv("REMORA_CLUSTER_CACHE", t.TempDir())
	_, err := Release{commit: "a"}.Cached("remora", func(path string) error {
		return errors.Join(os.WriteFile(path, []byte("partial"), 0o644), io.ErrShortWrite)
	})
	require.ErrorIs(t, err, io.ErrShortWrite)

	var builds atomic.Int32
	var all sync.WaitGroup
	for _, r := range []Release{{"clone", "a"}, {"other clone", "a"}, {"clone", "b"}, {"other clone", "b"}} {
		all.Go(func() {
			path, err := r.Cached("remora", func(path string) error {
				builds.Add(1)
				return os.WriteFile(path, []byte(r.commit), 0o644)
			})
			assert.NoError(t, err)
			content, err := os.ReadFile(path)
			assert.NoError(t, err)
			assert.Equal(t, r.commit, string(content))
		})
	}
	all.Wait()
	require.EqualValues(t, 2, builds.Load())
}
