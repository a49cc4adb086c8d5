package telemetry

import "context"

type fetchKey struct{}

// Fetch runs fetch, which brings so many bytes that the request lacks on this node, as the child "fetch".
// Unlike the other methods of IO it allocates, as the request to a peer does.
func (io *IO) Fetch(ctx context.Context, bytes int, fetch func(context.Context) error) error {
	if io == nil {
		return fetch(ctx)
	}
	var peer uint64
	start := io.v.r.now()
	err := fetch(context.WithValue(ctx, fetchKey{}, &peer))
	end := io.v.r.now()
	if io.rec.stages < maxStages {
		io.rec.peer, io.rec.fetched = peer, uint32(bytes)
	}
	if peer != 0 {
		io.v.peers.fetched(peer, interval{start, end}, bytes)
	}
	io.Stage(StageFetch, start, end)
	return err
}

// FetchedFrom tells the IO.Fetch that made ctx, before it returns, which replica had the content.
func FetchedFrom(ctx context.Context, replica uint64) {
	if peer, ok := ctx.Value(fetchKey{}).(*uint64); ok {
		*peer = replica
	}
}
