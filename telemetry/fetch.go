package telemetry

import (
	"context"
	"sync"
)

// maxCalls is the maximum number of bucket requests that are attached to one FUSE request. Further
// bucket requests start their own traces.
const maxCalls = 16

type fetchKey struct{}

// fetching collects information during one IO.Fetch. The context that carries it can outlive the
// fetch, for example in a read-ahead.
type fetching struct {
	mu        sync.Mutex
	peer      uint64
	bucket    bool
	callLimit int // maximum length of calls; 0 once the fetch has ended
	calls     []*Call
}

// Fetch runs fetch and records it as the child span "fetch". bytes is the amount of data that the
// request needs and that is missing on this node. Recorder.Client spans started with the context
// passed to fetch become children of that span and mark it as a wait for the bucket. Unlike the
// other methods of IO, Fetch allocates, as the remote request does anyway.
func (io *IO) Fetch(ctx context.Context, bytes int, fetch func(context.Context) error) error {
	if io == nil {
		return fetch(ctx)
	}
	rec, f := &io.rec, &fetching{}
	if rec.stages < maxStages {
		f.callLimit = maxCalls - len(io.calls)
	}
	start := io.v.r.now()
	io.progress.fetch.Store(f)
	err := fetch(context.WithValue(ctx, fetchKey{}, f))
	io.progress.fetch.Store(nil)
	f.mu.Lock()
	peer, bucket, calls := f.peer, f.bucket, f.calls
	f.callLimit = 0
	f.mu.Unlock()
	end := io.v.r.now()
	if rec.stages < maxStages {
		rec.peer, rec.fetched = peer, uint32(bytes)
		if bucket {
			rec.fromBucket |= 1 << rec.stages
		}
	}
	for _, c := range calls {
		c.rec.ref.traceHi, c.rec.ref.traceLo = rec.ref.traceHi, rec.ref.traceLo
		c.rec.parent = rec.ref.child(int(rec.stages))
		io.calls = append(io.calls, c)
	}
	if peer != 0 {
		io.v.peers.fetched(peer, interval{start, end}, bytes)
	}
	io.Stage(StageFetch, start, end)
	return err
}

// FetchedFrom records which replica supplied the data for the IO.Fetch that created ctx. It must be
// called before that Fetch returns.
func FetchedFrom(ctx context.Context, replica uint64) {
	if f, ok := ctx.Value(fetchKey{}).(*fetching); ok {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.peer = replica
	}
}

// FetchedFromBucket marks the IO.Fetch that created ctx as waiting for the bucket, even if another
// goroutine issued the bucket request.
func FetchedFromBucket(ctx context.Context) {
	if f, ok := ctx.Value(fetchKey{}).(*fetching); ok {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.bucket = true
	}
}

// cause returns the name of the cause that the fetch is waiting for, or "" if f is nil.
func (f *fetching) cause() string {
	if f == nil {
		return ""
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.bucket {
		return causeNames[causeBucket]
	}
	return causeNames[causeFetch]
}

// adopt attaches a completed call to the fetch, so that the call shares the request's sampling
// decision. It returns false if callLimit has been reached.
func (f *fetching) adopt(c *Call) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.calls) >= f.callLimit {
		return false
	}
	f.calls = append(f.calls, c)
	return true
}
