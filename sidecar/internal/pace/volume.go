package pace

import (
	"sync"
	"time"

	"github.com/remora-storage/remora/telemetry"
)

const (
	limitBurst = time.Second
	// shareBurst is short, because a burst is what delays the syncs of other tenants.
	shareBurst = 50 * time.Millisecond
)

// Rates are the limits of a volume, per second. Zero means no limit.
type Rates struct {
	Requests int64 // reads and changes
	Bytes    int64 // read and written
	Share    int64 // bytes written
}

// Volume enforces the Rates of one volume. It implements session.Limiter.
type Volume struct {
	requests, bytes, share *Bucket

	mu        sync.Mutex
	rates     Rates
	suspended int
}

// NewVolume returns a Volume without limits.
func NewVolume() *Volume {
	return &Volume{requests: NewBucket(limitBurst), bytes: NewBucket(limitBurst), share: NewBucket(shareBurst)}
}

// Set changes the rates.
func (v *Volume) Set(r Rates) { v.update(func() { v.rates = r }) }

// Rates returns the rates of the last call to Set.
func (v *Volume) Rates() Rates {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.rates
}

// Suspend lifts all limits until resume is called.
func (v *Volume) Suspend() (resume func()) {
	v.update(func() { v.suspended++ })
	return func() { v.update(func() { v.suspended-- }) }
}

func (v *Volume) update(change func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	change()
	r := v.rates
	if v.suspended > 0 {
		r = Rates{}
	}
	v.requests.SetRate(r.Requests)
	v.bytes.SetRate(r.Bytes)
	v.share.SetRate(r.Share)
}

// Limited reports whether Wait may block.
func (v *Volume) Limited() bool {
	return v.requests.Limited() || v.bytes.Limited() || v.share.Limited()
}

// blockBytes is the least that a change costs a disk.
const blockBytes = 4096

// Wait blocks until a request is within the limits or done is closed, and adds the waits to io.
func (v *Volume) Wait(done <-chan struct{}, io *telemetry.IO, bytes int64, changes bool) {
	forRequests, forBytes := v.requests.Wait(done, 1), v.bytes.Wait(done, bytes)
	if forRequests || forBytes {
		io.Delayed(telemetry.StageLimit)
	}
	if changes && v.share.Wait(done, max(bytes, blockBytes)) {
		io.Delayed(telemetry.StageShare)
	}
}
