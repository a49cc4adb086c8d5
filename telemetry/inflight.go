package telemetry

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"weak"
)

// ioPool has the IOs of a volume. It knows all of them, so that a request that hangs is seen before it ends,
// and no request has to put itself on a list for that. The pointers are weak because a sync.Pool drops
// what is idle.
type ioPool struct {
	sync.Pool
	mu  sync.Mutex
	all []weak.Pointer[IO]
}

// progress is what other goroutines may read of an IO.
type progress struct {
	began  atomic.Int64 // the start, with the Op in its lowest byte; 0: the IO is idle
	caller atomic.Uint32
	fetch  atomic.Pointer[fetching] // that is under way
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

// InFlight is the requests of a volume that were read and are not answered yet.
type InFlight struct {
	Requests  int           `json:"requests"`
	Oldest    time.Duration `json:"oldestNanos"`
	OldestOp  string        `json:"oldestOp,omitempty"`
	OldestPID uint32        `json:"oldestPid,omitempty"`

	OldestWaitsFor string `json:"oldestWaitsFor,omitempty"` // fetch or bucket; other causes are known at its end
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
			if age := time.Duration(v.r.now() - began&^0xff); age >= f.Oldest {
				f.Oldest, f.OldestOp, f.OldestPID = age, Op(began).String(), io.progress.caller.Load()
				f.OldestWaitsFor = io.progress.fetch.Load().cause()
			}
		}
	}
	return f
}
