package holder

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestAbortWithoutFusectl(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to mount FUSE")
	}
	m, err := Open(t.TempDir(), MountOptions{Volume: "data"})
	require.NoError(t, err)
	defer func() { require.NoError(t, m.Close()) }()
	m.abort.Close()
	m.abort = nil

	require.NoError(t, m.Abort())
	_, err = unix.Read(m.fd, make([]byte, 2<<20)) // would return INIT if the connection were still open
	require.ErrorIs(t, err, unix.ENODEV)
	_, mounted, err := topmost(m.target)
	require.NoError(t, err)
	require.True(t, mounted, "else applications would write to the node's directory")
}
