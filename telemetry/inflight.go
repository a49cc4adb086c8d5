package telemetry

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"weak"
)

// ioPool is the pool of a volume's IOs. It tracks every IO that it has allocated, so hung requests
// can be reported without each request adding itself to a list. The pointers are weak so that idle
// IOs dropped by the sync.Pool can be collected.
type ioPool struct {
	sync.Pool
	mu  sync.Mutex
	all []weak.Pointer[IO]
}

// progress holds the fields of an IO that other goroutines may read.
type progress struct {
	// began is the start time with the Op in its lowest byte, or 0 if the IO is idle.
	began  atomic.Int64
	caller atomic.Uint32
	fetch  atomic.Pointer[fetching] // the fetch in progress, or nil
}

func (v *VolumeRecorder) newIO() any {
	io, p := &IO{v: v}, &v.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.all) == cap(p.all) {
		p.all = slices.DeleteFunc(p.all, func(w weak.Pointer[IO]) bool { return w.Value() == nil })
	}
	p.all = append(p.all, weak.Make(io))
	return io
}

// InFlight summarizes the requests of a volume that have been read but not yet completed.
type InFlight struct {
	Requests  int           `json:"requests"`
	Oldest    time.Duration `json:"oldestNanos"`
	OldestOp  string        `json:"oldestOp,omitempty"`
	OldestPID uint32        `json:"oldestPid,omitempty"`

	// OldestWaitsFor is "fetch", "bucket" or empty. Other causes are known only when a request
	// ends.
	OldestWaitsFor string `json:"oldestWaitsFor,omitempty"`
}

func (v *VolumeRecorder) inFlight() (f InFlight) {
	v.pool.mu.Lock()
	all := slices.Clone(v.pool.all)
	v.pool.mu.Unlock()
	for _, w := range all {
		io := w.Value()
		if io == nil {
			continue
		}
		if began := io.progress.began.Load(); began != 0 {
			f.Requests++
			// A lock waits for as long as another application holds it, which is not a hang.
			if age := time.Duration(v.r.now() - began&^0xff); age >= f.Oldest && Op(began) != OpSetlk {
				f.Oldest, f.OldestOp, f.OldestPID = age, Op(began).String(), io.progress.caller.Load()
				f.OldestWaitsFor = io.progress.fetch.Load().cause()
			}
		}
	}
	return f
}
