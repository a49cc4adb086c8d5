package datadisk

import (
	"errors"
	"io/fs"
	"sync"
	"syscall"
	"time"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/volume/health"
)

const (
	probeInterval = 10 * time.Second
	// slowProbe is the latency from which a probe counts as slow. It is far above that of a disk
	// that is merely busy.
	slowProbe = 2 * time.Second
	// slowFor is how long every probe must have been slow before the disk is reported.
	slowFor = 30 * time.Second
)

// diskProbe detects a data disk that is read-only, failing, very slow or hung. Replicas cannot be
// relied on for that: an idle one writes nothing, and one that waits for the disk reports nothing.
type diskProbe struct {
	write func() error // writes and syncs a small file

	mu        sync.Mutex
	slowSince time.Time // start of the first probe since the last fast one; zero after a fast one
	err       error     // result of the last probe that returned
}

// run probes the disk once, and returns the error of a write that failed.
func (p *diskProbe) run() error {
	start := time.Now()
	p.mu.Lock()
	if p.slowSince.IsZero() {
		p.slowSince = start
	}
	p.mu.Unlock()

	err := p.write()
	if disk.IsNoSpace(err) || errors.Is(err, fs.ErrNotExist) {
		err = nil // a full or unmounted disk is reported through its replicas
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err = err; time.Since(start) < slowProbe {
		p.slowSince = time.Time{}
	}
	return err
}

// fault returns the current fault of the disk, without waiting for a probe.
func (p *diskProbe) fault() health.DiskFault {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case errors.Is(p.err, syscall.EROFS):
		return health.DiskReadOnly
	case p.err != nil:
		return health.DiskFailing
	case !p.slowSince.IsZero() && time.Since(p.slowSince) >= slowFor:
		return health.DiskSlow
	}
	return ""
}
