package store_test

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/stretchr/testify/require"
)

// TestFormatOfMetadata checks that Pebble writes the format that FORMAT.md specifies, even after a
// Pebble upgrade. Earlier releases cannot open a higher format. Raising it requires a migration
// that starts only when no replica of the volume runs such a release.
func TestFormatOfMetadata(t *testing.T) {
	r := newReplica(t, rand.New(rand.NewPCG(1, 1)), nil)
	formats := func() []string {
		names, err := r.fs.List("r/meta")
		require.NoError(t, err)
		return slices.DeleteFunc(names, func(n string) bool { return !strings.HasPrefix(n, "marker.format-version.") })
	}
	r.open(nil, 0)
	require.NoError(t, r.store.Close())
	made := formats()
	require.Len(t, made, 1)
	require.True(t, strings.HasSuffix(made[0], ".024"), made[0])
	r.open(nil, 0)
	require.NoError(t, r.store.Close())
	require.Equal(t, made, formats(), "opening a store has changed its format")
	require.EqualValues(t, 24, pebble.FormatValueSeparation, "Pebble has renumbered its formats")
}
