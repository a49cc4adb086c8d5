package snapshot

import (
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faultfs"
)

// otherDisk cannot rename files.
type otherDisk struct{ disk.FS }

func (otherDisk) Rename(_, _ string) error { return syscall.EXDEV }

func TestASeedIsCopiedDurablyToAnotherDisk(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	fs := faultfs.New(rng)
	hole := strings.Repeat("\x00", record.ChunkSize+record.BlockSize)
	files := map[string]string{"/meta/table": "short", "/meta/empty": "", "/arena": "first" + hole + "last" + hole}
	require.NoError(t, errors.Join(fs.MkdirAll("/from/meta", 0o700), fs.MkdirAll("/to", 0o700), disk.SyncDir(fs, "/")))
	for name, content := range files {
		require.NoError(t, disk.ReplaceFile(fs, "/from"+name, []byte(content)))
	}
	p := Place{FS: otherDisk{fs}, Disks: "/to"}
	require.NoError(t, p.moveStore(t.Context(), "/from", "/to"))
	image := fs.Image(rng, faultfs.LoseAll, nil)
	for name, content := range files {
		f, err := image.Open("/to" + name)
		require.NoError(t, err)
		got, err := io.ReadAll(f)
		require.NoError(t, errors.Join(err, f.Close()))
		require.True(t, content == string(got), name)
	}
}
