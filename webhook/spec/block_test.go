package spec

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBlockAnnotations(t *testing.T) {
	for _, c := range []struct{ mode, fs, size, is, problem string }{
		{mode: "block", size: "16Mi", is: Ext4},
		{mode: "block", fs: "xfs", size: "300Mi", is: XFS},
		{mode: "filesystem", size: "1Mi"},
		{mode: "block", fs: "btrfs", size: "1Gi", problem: `is not a supported file system for block-backed volumes; allowed: ext4, xfs`},
		{mode: "block", fs: "xfs", size: "299Mi", problem: `with xfs; allowed: 300Mi to 16Ti; fix: use "300Mi"`},
		{mode: "block", size: "17Ti", problem: `fix: use "16Ti"`},
		{mode: "filesystem", fs: "xfs", size: "1Gi", problem: "fix: add data.remora.dev/mode: block"},
	} {
		a := map[string]string{KeyVolumes: "data", "data.remora.dev/mode": c.mode, "data.remora.dev/size": c.size}
		if c.fs != "" {
			a["data.remora.dev/fs"] = c.fs
		}
		s, problems := Parse(a, BuiltIn(), DefaultClass)
		if c.problem != "" {
			require.Len(t, problems, 1, c)
			require.ErrorContains(t, problems[0], c.problem)
			continue
		}
		require.Empty(t, problems)
		v, err := ParseVolumeFlag(s.Volumes[0].Flag())
		require.NoError(t, err)
		require.Equal(t, c.is, v.FSType)
		require.Equal(t, Mode(c.mode), v.Mode)
	}
}
