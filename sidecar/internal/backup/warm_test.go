package backup

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/tiering/cold"
)

func TestWarmAdviceNamesTheBound(t *testing.T) {
	require.EqualError(t, withWarmAdvice(&cold.TooLargeError{Bytes: 9 << 30, Allowed: 7 << 30, Limit: 8 << 30}, false),
		"the selection has 9.0 GiB, but evictAbove (8.0 GiB) keeps at most 7.0 GiB of it; "+
			"give a smaller PATH, or raise evictAbove in the volume's class")
	require.EqualError(t, withWarmAdvice(&cold.TooLargeError{Bytes: 9 << 30, Allowed: 1 << 30}, true),
		"the selection has 9.0 GiB, but the node's disk can keep at most 1.0 GiB of it; free disk space on the node")
}

func TestWarmRefusesAPathInABlockVolume(t *testing.T) {
	var v Volume
	v.spec.FSType = "xfs"
	require.ErrorContains(t, v.warm(t.Context(), "pg", &cold.Progress{}), "omit PATH")
}
