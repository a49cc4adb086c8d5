package podsocket

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNewer(t *testing.T) {
	ordered := []uint64{1, 2, OwnerGeneration(3, 1), OwnerGeneration(3, 2), 4, OwnerGeneration(5, 0)}
	for i, a := range ordered {
		for j, b := range ordered {
			require.Equal(t, i > j, Newer(a, b), "%d, %d", a, b)
		}
	}
}
