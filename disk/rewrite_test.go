package disk

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPrepareRewritePunchesPartlyWrittenRanges(t *testing.T) {
	dir, err := os.MkdirTemp("/var/tmp", "rewrite") // the default directory may be in memory
	require.NoError(t, err)
	defer os.RemoveAll(dir)
	f, err := OS.OpenReadWrite(filepath.Join(dir, "file"), Category)
	require.NoError(t, err)
	defer f.Close()
	for _, off := range []int64{0, alignment} { // a hole before the block, and one after it
		block := bytes.Repeat([]byte{1}, alignment)
		_, err = f.WriteAt(block, alignment)
		require.NoError(t, err)
		require.NoError(t, f.Sync())
		require.NoError(t, PrepareRewrite(f, off, 2*alignment))
		_, err = f.ReadAt(block, alignment)
		require.NoError(t, err)
		require.Zero(t, block[0], "range at offset %d", off)
	}
}
