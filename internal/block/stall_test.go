package block

import (
	"context"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestASlowDiskIsNotStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		// The disk completes one request every 8 s for an hour, and then stalls.
		ctx, stop := untilUnchanged(t.Context(), 10*time.Second, func() string {
			return fmt.Sprint(int(min(time.Since(start), time.Hour) / (8 * time.Second)))
		})
		defer stop()
		<-ctx.Done()
		require.ErrorIs(t, context.Cause(ctx), ErrStalled)
		require.Equal(t, time.Hour+10*time.Second, time.Since(start))
	})
}

func TestWritesCountAsProgress(t *testing.T) {
	d, _ := mounted(t)
	before := completedRequests(deviceOf(d.target))
	require.NotEmpty(t, before)
	require.NoError(t, os.WriteFile(d.target+"/file", make([]byte, 1<<20), 0o600))
	require.NoError(t, do(t, d, Sync))
	require.NotEqual(t, before, completedRequests(deviceOf(d.target)))
}

func TestUsageIsThatOfTheFileSystem(t *testing.T) {
	d, _ := mounted(t)
	usage := func() Usage {
		u, err := d.Usage(t.Context())
		require.NoError(t, err)
		return u
	}
	empty := usage()
	// A large write can fail while megabytes are free, because the kernel reserves whole folios.
	file, err := os.Create(d.target + "/file")
	for block := make([]byte, 4096); err == nil; {
		_, err = file.Write(block)
	}
	require.NoError(t, file.Close())
	require.ErrorIs(t, err, unix.ENOSPC)
	full := usage()
	require.Greater(t, full.UsedBytes, full.Bytes/100*95)
	require.Equal(t, empty.UsedInodes+1, full.UsedInodes)
	require.NoError(t, os.Remove(d.target+"/file"))
	require.NoError(t, do(t, d, Freeze))
	require.Equal(t, empty, usage())
	require.NoError(t, ifMounted(d.target, func(root *os.File) error { return ioctl(root, ioctlThaw, new(int32)) }),
		"Usage must leave the file system frozen")
}
