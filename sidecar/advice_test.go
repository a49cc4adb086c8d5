package sidecar

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/internal/failure"
)

// TestAdviceMatchesMode checks that errors suggest `remora dev` commands only in dev mode, and
// accept-loss only if a replica survives.
func TestAdviceMatchesMode(t *testing.T) {
	dev, cluster := &Config{Mode: ModeDev, Pod: "db-0"}, &Config{Mode: ModeNode}
	gone, survivor := v1alpha1.Member{Role: v1alpha1.RoleVoter, Lost: true}, v1alpha1.Member{Role: v1alpha1.RoleVoter}
	lost := func(members ...v1alpha1.Member) error {
		return &failure.MajorityLostError{Volume: v1alpha1.Volume{Name: "data-db-0", Members: members}}
	}
	for err, command := range map[error]string{
		lost(gone, gone, survivor): "remora dev accept-loss data-db-0 --accept-data-loss",
		failure.ErrRestartRequired: "remora dev restart-pod db-0",
	} {
		require.ErrorContains(t, dev.withCommand(err), command)
		require.ErrorIs(t, dev.withCommand(err), err)
		require.NotContains(t, cluster.withCommand(err).Error(), "remora dev")
	}
	require.NotContains(t, dev.withCommand(lost(gone, gone, gone)).Error(), "accept-loss")
}
