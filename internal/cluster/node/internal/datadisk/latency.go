package datadisk

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
)

// samplesPerSecond is high enough to notice a latency that one sync in a hundred has.
const samplesPerSecond = 25

// SlowestSync overwrites and syncs one block repeatedly for a second, as a tenant with a light load
// would, and returns the longest latency. It returns 0 if the disk cannot be written.
func (d *Disk) SlowestSync(ctx context.Context) (slowest time.Duration) {
	f, err := os.OpenFile(filepath.Join(d.Path, stateDir, "latency-probe"), os.O_CREATE|os.O_WRONLY|syscall.O_DSYNC, 0o600)
	if err != nil {
		backoff.Sleep(ctx, time.Second)
		return 0
	}
	defer f.Close()
	block := make([]byte, 4096)
	for end := time.Now().Add(time.Second); time.Now().Before(end) && backoff.Sleep(ctx, time.Second/samplesPerSecond); {
		start := time.Now()
		if _, err := f.WriteAt(block, 0); err == nil {
			slowest = max(slowest, time.Since(start))
		}
	}
	return slowest
}
