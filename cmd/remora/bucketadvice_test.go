package main

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestAdviceSparesSnapshotsInUse loses a log segment of a base snapshot that is intact and that a
// clone reads from. --force, which such a base needs, would also override the clone's pin.
func TestAdviceSparesSnapshotsInUse(t *testing.T) {
	b := newBackups(t)
	base := b.catalogue().Base()
	deletion := fmt.Sprintf("snapshot delete %s@%d --force", backedVolume, base.Number)
	b.replace(b.cfg.Volume.Segment(base.Log.Epoch, base.Log.Stored-1), []byte("corrupt"))
	b.fails(deletion, "bucket", "verify", backedVolume)
	b.fails("kubectl remora snapshot create --full", "bucket", "verify", backedVolume)

	require.NoError(t, b.cfg.Catalogue().PinForever(t.Context(), base.Number, "clone", "copy-0"))
	_, advice := b.run("bucket", "verify", backedVolume)
	require.ErrorContains(t, advice, "copy-0 still reads from it")
	require.NotContains(t, advice.Error(), deletion)
}

// TestAdviceAfterARepairCanBeFollowed checks that no deletion is advised that the hold would refuse.
func TestAdviceAfterARepairCanBeFollowed(t *testing.T) {
	b := withOneFile(t, 20<<10)
	b.replace("v/uid/pack/1-0", []byte("corrupt"))
	b.replace("v/uid/catalogue", []byte("corrupt"))
	b.succeeds("bucket", "repair", backedVolume)
	_, advice := b.run("bucket", "verify", backedVolume)
	require.Error(t, advice)
	b.follow(advice)
	require.ErrorContains(t, advice, "a repair holds it until")
}
