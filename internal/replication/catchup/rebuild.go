package catchup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/replication/wire"
)

const (
	// A batch is one request for many chunks, so that small files do not cost a round trip each.
	batchChunks      = 256
	batchBytes       = 4 << 20
	smoothBatchBytes = 512 << 10 // while the replica must avoid bursts
	// batchWorkers is the number of batches in flight. Spread over two peers, they leave half of
	// each peer's bulk connections for application reads.
	batchWorkers = 4
	// A list of missing chunks is checked again after staleAfter, because reads also fetch content.
	staleAfter = time.Second
	// checkpointEvery bounds the progress that a crash loses on a volume without writes.
	checkpointEvery = 10 * time.Second
)

// rebuild is one pass over the missing content of a store. It requests batches from all peers in
// turn. Chunks that change during the pass are left to the log and to the next pass. A replica that
// evicts does not request the blocks that its peers have evicted (see skipCold).
type rebuild struct {
	*Filler
	store   *store.Store
	missing func(context.Context, store.Cursor, int) ([]store.Want, store.Cursor, error) // lists the work
	started time.Time
	bytes   int64     // size of the last admitted batch
	saved   time.Time // when a checkpoint was last requested
	buffers sync.Pool // of *bytes.Buffer, for responses
	yield   logYield

	mu         sync.Mutex
	turn       int
	useless    map[uint64]bool // peers that failed, or that are missing content themselves
	missingErr error
}

func (f *Filler) fillAbsent(ctx context.Context, s *store.Store) error {
	if err := f.countAbsent(ctx, s); err != nil {
		return err
	}
	return f.newRebuild(s).run(ctx, func() error {
		if _, pinned := f.pinnedOrigin(ctx, s); pinned {
			return errHasOrigin
		}
		return nil
	})
}

func (f *Filler) newRebuild(s *store.Store) *rebuild {
	r := &rebuild{Filler: f, store: s, missing: s.Filler.Missing, started: time.Now(), saved: time.Now(), useless: map[uint64]bool{}}
	r.buffers.New = func() any { return new(bytes.Buffer) }
	r.yield.positions = func() (uint64, uint64) { return uint64(f.Replica.Applied()), f.Log.Status().Target }
	return r
}

// run fetches the missing content. It calls check before each batch, and ends if that fails.
func (r *rebuild) run(ctx context.Context, check func() error) error {
	workers, workCtx := errgroup.WithContext(ctx)
	workers.SetLimit(batchWorkers)
	fill := func(batch []store.Want) error {
		if err := check(); err != nil {
			return err
		}
		return r.start(workCtx, workers, func() error { return r.fillBatch(workCtx, batch) })
	}
	err := r.eachPage(workCtx, func(wants []store.Want) error { return r.splitPage(workCtx, wants, fill) })
	if failed := workers.Wait(); failed != nil {
		return failed
	}
	return errors.Join(err, r.missingErr)
}

// start hands the work for one batch to a worker.
func (r *rebuild) start(ctx context.Context, workers *errgroup.Group, work func() error) error {
	if r.Replica.Peers.Tick < 0 { // run sequentially, to keep simulations deterministic
		return work()
	}
	r.yield.wait(ctx)
	workers.Go(work)
	return nil
}

// eachPage calls visit for each page of missing chunks.
func (r *rebuild) eachPage(ctx context.Context, visit func([]store.Want) error) error {
	for after := store.Cursor(nil); ; {
		wants, next, err := r.missing(ctx, after, batchChunks)
		if err != nil {
			return err
		}
		if err := visit(wants); err != nil {
			return err
		}
		if after = next; after == nil {
			return nil
		}
	}
}

// splitPage calls fill for each batch of one page, within the rebuild's rate and space limits.
func (r *rebuild) splitPage(ctx context.Context, wants []store.Want, fill func([]store.Want) error) (err error) {
	var cold coldPage
	for listed := time.Now(); len(wants) > 0 && err == nil; {
		if wants, err = r.skipCold(ctx, &cold, wants); err != nil || len(wants) == 0 {
			return err
		}
		n, size := 0, int64(0)
		for limit := r.batchLimit(); n < len(wants) && size < limit; n++ {
			size += wants[n].Bytes()
		}
		if err := r.admit(ctx, size); err != nil {
			return err
		}
		if err := fill(wants[:n:n]); err != nil {
			return err
		}
		if wants = wants[n:]; time.Since(listed) > staleAfter {
			wants, err = r.store.Filler.StillMissing(wants)
			listed = time.Now()
		}
	}
	return err
}

// batchLimit returns the size at which a batch is complete.
func (r *rebuild) batchLimit() int64 {
	limit := int64(batchBytes)
	if r.Replica.Smooth() {
		limit = smoothBatchBytes
	}
	// At a low rate, a full batch would be a burst of several seconds' worth.
	return min(limit, r.Replica.RebuildRate()/4+1)
}

// admit waits until a batch of the given size may be requested.
func (r *rebuild) admit(ctx context.Context, size int64) error {
	if ok, err := r.TakeSpace(size); err == nil && !ok {
		return errNoSpace
	}
	due := r.started.Add(time.Duration(float64(r.bytes) / float64(r.Replica.RebuildRate()) * float64(time.Second)))
	if wait := time.Until(due); wait > 0 {
		backoff.Sleep(ctx, wait)
	}
	r.Replica.Pace(ctx, size)
	r.started, r.bytes = time.Now(), size
	if time.Since(r.saved) >= checkpointEvery {
		r.saved = time.Now()
		r.Apply.RequestCheckpoint()
	}
	// A checkpoint also releases the memory, but one for every few batches would make Pebble compact
	// the seals again and again.
	if ctx.Err() == nil && r.store.Counts().UnsavedBytes >= fillUnsaved {
		return r.store.Filler.SaveFilled()
	}
	return ctx.Err()
}

func (r *rebuild) isUseless(peer uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.useless[peer]
}

func (r *rebuild) setUseless(peer uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.useless[peer] = true
}

// usablePeers returns the peers to which a request may be sent, except those already tried. If all
// peers have failed, each request is still offered to the leader. Otherwise one timeout would
// reduce the rest of the pass to one chunk per request.
func (r *rebuild) usablePeers(tried []uint64) []uint64 {
	peers := r.peers()
	r.mu.Lock()
	defer r.mu.Unlock()
	usable := slices.DeleteFunc(slices.Clone(peers), func(id uint64) bool {
		return r.useless[id] || slices.Contains(tried, id)
	})
	if len(usable) == 0 && len(tried) == 0 && len(peers) > 0 {
		return peers[:1]
	}
	return usable
}

// nextPeer returns the next usable peer in round-robin order, or 0 if there is none.
func (r *rebuild) nextPeer(tried []uint64) uint64 {
	usable := r.usablePeers(tried)
	if len(usable) == 0 {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.turn++
	return usable[r.turn%len(usable)]
}

// fillBatch requests a batch from the peers. Chunks that no peer provides are then requested one by
// one, which older versions also support and which yields a precise error.
func (r *rebuild) fillBatch(ctx context.Context, wants []store.Want) error {
	var tried []uint64
	for len(wants) > 0 && ctx.Err() == nil {
		peer := r.nextPeer(tried)
		if peer == 0 {
			break
		}
		left, err := r.fillFrom(ctx, peer, wants)
		r.mu.Lock()
		r.useless[peer] = err != nil || len(left) == len(wants)
		r.mu.Unlock()
		tried, wants = append(tried, peer), left
	}
	for _, want := range wants {
		if err := r.fetchWithin(ctx, r.store, want); errors.Is(err, errNoValidContent) && r.Tier() != nil {
			r.mu.Lock()
			// All peers share the bucket, so content that the bucket has lost must not block the
			// remaining rebuild.
			r.missingErr = err
			r.mu.Unlock()
		} else if err != nil {
			return err
		}
	}
	return nil
}

// fillFrom requests a batch from one peer, and returns the chunks that another peer may have.
func (r *rebuild) fillFrom(ctx context.Context, peer uint64, wants []store.Want) (left []store.Want, err error) {
	body := r.buffers.Get().(*bytes.Buffer)
	defer r.buffers.Put(body)
	err = r.requestBatch(ctx, peer, wants, body)
	// The parts that arrived before an error are stored too.
	batch := make([]store.Fetched, 0, len(wants))
	for i, want := range wants {
		part, ok := nextPart(body)
		if !ok {
			left = append(left, wants[i:]...)
			err = cmp.Or(err, fmt.Errorf("%w: batch response ends after %d of %d chunks", wire.ErrMessage, i, len(wants)))
			break
		}
		if part[0] == wire.ContentGone {
			continue
		}
		if c, invalid := store.DecodeContent(part[1:]); part[0] == wire.ContentHere && invalid == nil {
			batch = append(batch, store.Fetched{Want: want, Content: c})
		} else {
			left = append(left, want)
		}
	}
	if len(batch) > 0 {
		r.store.Filler.FillAll(batch)
	}
	for i := range batch {
		f := &batch[i]
		if err := r.fillOutcome(peer, &f.Content, f.Filled, f.Err); err != nil && !errors.Is(err, errRetryLater) {
			left = append(left, f.Want)
		}
	}
	return left, err
}

// requestBatch replaces the content of body with a peer's response to BulkContents. Reading all of
// it first keeps the link busy, and the timeout from expiring, while the store takes a checkpoint.
func (r *rebuild) requestBatch(ctx context.Context, peer uint64, wants []store.Want, body *bytes.Buffer) error {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	request, size := wire.Request(wire.BulkContents), 0
	for i := range wants {
		request = wants[i].Append(request)
		size += partHeader + wants[i].ContentSize()
	}
	body.Reset()
	response, err := r.Replica.Peers.Fetch(ctx, peer, request)
	if err != nil {
		return err
	}
	defer response.Close()
	body.Grow(size + bytes.MinRead)
	// The limit lets the reader reach the end, so that the transport can reuse the connection.
	_, err = body.ReadFrom(io.LimitReader(response, int64(size)+1))
	return err
}

// partHeader is the size of the length and the status that start each part of a batch response.
const partHeader = 4 + 1

// nextPart removes the next part from a response to BulkContents. It returns false if no complete
// part is left.
func nextPart(body *bytes.Buffer) (part []byte, ok bool) {
	if body.Len() < partHeader {
		return nil, false
	}
	size := binary.LittleEndian.Uint32(body.Next(4))
	if size == 0 || int64(size) > int64(body.Len()) {
		return nil, false
	}
	return body.Next(int(size)), true
}

// sendContents responds to BulkContents.
func (s *Server) sendContents(ctx context.Context, request []byte, w io.Writer) error {
	wants, err := decodeWants(request)
	if err != nil {
		return err
	}
	var buf []byte
	if used, ok := s.buffers.Get().(*[]byte); ok {
		buf = *used
	}
	defer s.buffers.Put(&buf)
	send := func(want store.Want, c store.Content, err error) error {
		if err == nil {
			c, err = s.Verifier.Filler.withEvicted(ctx, want, c)
		}
		if buf, err = appendContent(append(buf[:0], 0, 0, 0, 0), &c, err); err != nil {
			return err
		}
		binary.LittleEndian.PutUint32(buf, uint32(len(buf)-4))
		_, err = w.Write(buf)
		return err
	}
	for batch := range slices.Chunk(wants, batchChunks) { // bounds how long Apply is blocked
		if err := s.Replica.Store().Exporter.ExportAll(batch, send); err != nil {
			return err
		}
	}
	return nil
}
