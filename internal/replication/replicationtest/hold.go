package replicationtest

import (
	"reflect"
	"runtime"
	"sync"

	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/apply"
)

// hold stalls a machine's apply loop, as a slow disk would, by blocking its writes to the arena.
// Entries committed meanwhile stay in the apply queue, so the next checkpoint runs with a non-empty
// queue. File system operations do not wait for the apply loop as long as the backlog is small. The
// zero value does not block.
type hold struct {
	mu   sync.Mutex
	over chan struct{} // closed when the stall ends; nil if there is no stall
	left int           // remaining steps of the stall
}

// step is called before each step of the history. It randomly starts a stall, or counts down the
// current one.
func (d *hold) step(intn func(int) int) {
	switch {
	case d.left > 0:
		if d.left--; d.left == 0 {
			d.end()
		}
	case intn(8) == 0:
		d.left = 1 + intn(40)
		d.mu.Lock()
		d.over = make(chan struct{})
		d.mu.Unlock()
	}
}

// end unblocks the apply loop.
func (d *hold) end() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.over != nil {
		close(d.over)
	}
	d.over, d.left = nil, 0
}

// wait is called before each disk operation and blocks arena writes of the apply loop during a
// stall.
func (d *hold) wait(op *faultfs.Op) {
	if op.Kind != faultfs.Write || op.Base() != "arena" {
		return
	}
	d.mu.Lock()
	over := d.over
	d.mu.Unlock()
	if over != nil && applying() {
		<-over
	}
}

// applier is the function name of the apply loop.
var applier = runtime.FuncForPC(reflect.ValueOf((*apply.Loop).Run).Pointer()).Name()

// applying reports whether the caller runs in the apply loop. Large writes also go directly to the
// arena before the operation returns, and those must not be blocked.
func applying() bool {
	pcs := make([]uintptr, 64)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(2, pcs)])
	for {
		f, more := frames.Next()
		if f.Function == applier {
			return true
		}
		if !more {
			return false
		}
	}
}
