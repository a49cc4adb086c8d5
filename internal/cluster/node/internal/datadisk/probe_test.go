package datadisk

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/volume/health"
)

func TestDiskProbeClassifiesErrors(t *testing.T) {
	for errno, want := range map[syscall.Errno]health.DiskFault{
		syscall.EROFS: health.DiskReadOnly, syscall.EIO: health.DiskFailing, syscall.ENOSPC: "", syscall.ENOENT: "",
	} {
		p := diskProbe{write: func() error { return &os.PathError{Op: "open", Err: errno} }}
		require.Equal(t, want != "", p.run() != nil, errno)
		require.Equal(t, want, p.fault(), errno)
		p.write = func() error { return nil }
		require.NoError(t, p.run())
		require.Empty(t, p.fault())
	}
}

func TestDiskProbeReportsOnlyLastingSlowness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p diskProbe
		probe := func(latencies ...time.Duration) health.DiskFault {
			for _, latency := range latencies {
				time.Sleep(probeInterval)
				p.write = func() error { time.Sleep(latency); return nil }
				require.NoError(t, p.run())
			}
			return p.fault()
		}
		slow, busy := 3*time.Second, time.Second
		require.Empty(t, probe(slow, slow, busy, slow, slow))
		require.Equal(t, health.DiskSlow, probe(slow, slow))
		require.Empty(t, probe(busy))

		thaw := make(chan struct{})
		p.write = func() error { <-thaw; return nil }
		go func() { _ = p.run() }()
		time.Sleep(slowFor + time.Second)
		require.Equal(t, health.DiskSlow, p.fault(), "a probe that never returns")
		close(thaw)
	})
}
