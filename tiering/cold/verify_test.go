package cold_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/tiering/cold"
	"github.com/remora-storage/remora/tiering/upload"
)

// threePacks returns a volume whose files /0, /dir/moved and /2 are each uploaded to their own
// pack.
func threePacks(t *testing.T) *volume {
	v := newWorld(t, 1).newVolume("source", true).start()
	v.packs = 4
	for range 3 {
		v.create(fileSize)
	}
	dir, err := v.vol.Create(&cachefs.Caller{}, meta.Root, "dir", cachefs.Node{Mode: 0o40755})
	require.NoError(t, err)
	require.NoError(t, v.vol.Rename(&cachefs.Caller{}, meta.Root, "1", dir.Ino, "moved", 0))
	return v
}

func (v *volume) verify(read bool) cold.Verdict {
	verdict, err := v.tier.Verify(v.t.Context(), read)
	require.NoError(v.t, err)
	return verdict
}

// TestLostFilesAreNamed checks that both Verify and a failed upload name the files with lost
// blocks. Verify must do so even if no snapshot references the pack any more.
func TestLostFilesAreNamed(t *testing.T) {
	v := threePacks(t)
	v.snapshot()
	v.limit.Store(block)
	v.round()
	require.Equal(t, cold.Verdict{Bytes: 3 * fileSize, Lost: []string{}}, v.verify(true))
	require.Zero(t, v.tier.Status().Resident)

	require.NoError(t, v.Delete(t.Context(), "v/source/pack/1-1"))
	require.Equal(t, []string{"/dir/moved"}, v.verify(true).Lost)
	_, err := v.upload(t.Context(), false, true)
	require.Contains(t, upload.Explain(err), `"/dir/moved" in the volume cannot be read`)
	require.NotContains(t, err.Error(), "moved", "logged errors must not contain file names")

	require.NoError(t, v.client().ForceDelete(t.Context(), 1))
	require.Contains(t, v.verify(false).Lost, "/2")
}

// TestLostPackOfTheOrigin checks that Verify detects a lost pack of the origin, and that Fill still
// downloads the remaining packs.
func TestLostPackOfTheOrigin(t *testing.T) {
	c := threePacks(t).clone(true)
	require.Empty(t, c.verify(false).Lost)
	require.NoError(t, c.Delete(t.Context(), "v/source/pack/1-0"))
	verdict := c.verify(false)
	require.Equal(t, []string{"/0"}, verdict.Lost)
	require.Contains(t, verdict.Damage, "v/source/pack/1-0")
	require.Error(t, c.tier.Fill(t.Context()))
	require.EqualValues(t, 2*fileSize, c.tier.Status().Resident)
}
