package telemetry

import (
	"context"
	"sync"
)

// maxCalls is how many requests to a bucket stand below one FUSE request. Others are traces of their own.
const maxCalls = 16

type fetchKey struct{}

// fetching is what is learned during one IO.Fetch. Its context may outlive it, as that of a read-ahead does.
type fetching struct {
	mu        sync.Mutex
	peer      uint64
	bucket    bool
	callLimit int // for calls; 0 when the fetch is over
	calls     []*Call
}

// Fetch runs fetch, which brings so many bytes that the request lacks on this node, as the child "fetch".
// Spans of Recorder.Client with its context go below that child, and make it a wait for the bucket.
// Unlike the other methods of IO it allocates, as the request to a peer does.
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

// FetchedFrom tells the IO.Fetch that made ctx, before it returns, which replica had the content.
func FetchedFrom(ctx context.Context, replica uint64) {
	if f, ok := ctx.Value(fetchKey{}).(*fetching); ok {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.peer = replica
	}
}

// FetchedFromBucket tells it that it waits for the bucket, even if somebody else has made the request.
func FetchedFromBucket(ctx context.Context) {
	if f, ok := ctx.Value(fetchKey{}).(*fetching); ok {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.bucket = true
	}
}

// cause is what the fetch waits for; empty if there is none.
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

// adopt takes a call that has ended, to be kept or not with the request; false if there is no room.
func (f *fetching) adopt(c *Call) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.calls) >= f.callLimit {
		return false
	}
	f.calls = append(f.calls, c)
	return true
}
