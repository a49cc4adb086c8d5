package group

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestThePanicOfOneVolumeReachesTheCaller(t *testing.T) {
	s := &Snapshot{Pods: []Pod{{Volumes: []Volume{{}, {}}}}}
	require.Panics(t, func() { _ = s.each(func(part) error { panic("out of range") }) })
}
