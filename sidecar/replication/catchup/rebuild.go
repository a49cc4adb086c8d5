package catchup

import (
	"bufio"
	"bytes"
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
	"github.com/remora-storage/remora/sidecar/replication/wire"
)

const (
	// A batch is one request for many chunks, so that small files do not cost a round trip each.
	batchChunks = 256
	batchBytes  = 4 << 20
	// batchWorkers is the number of batches in flight. Spread over two peers, they leave half of
	// each peer's bulk connections for application reads.
	batchWorkers = 4
)

// rebuild is one pass over the missing content of a store. It requests batches from all peers in
// turn. Chunks that change during the pass are left to the log and to the next pass.
type rebuild struct {
	*Filler
	store   *store.Store
	started time.Time
	bytes   int64 // size of the last admitted batch

	mu         sync.Mutex
	turn       int
	useless    map[uint64]bool // peers that failed, or that are missing content themselves
	missingErr error
}

func (f *Filler) fillAbsent(ctx context.Context, s *store.Store) error {
	if err := f.countAbsent(ctx, s); err != nil {
		return err
	}
	r := &rebuild{Filler: f, store: s, started: time.Now(), useless: map[uint64]bool{}}
	workers, workCtx := errgroup.WithContext(ctx)
	workers.SetLimit(batchWorkers)
	err := r.eachBatch(workCtx, func(batch []store.Want) error {
		if f.Replica.Peers.Tick < 0 { // run sequentially, to keep simulations deterministic
			return r.fillBatch(workCtx, batch)
		}
		workers.Go(func() error { return r.fillBatch(workCtx, batch) })
		return nil
	})
	if failed := workers.Wait(); failed != nil {
		return failed
	}
	return errors.Join(err, r.missingErr)
}

// eachBatch calls fill for each batch of missing content, within the rebuild's rate and space
// limits.
func (r *rebuild) eachBatch(ctx context.Context, fill func([]store.Want) error) error {
	for after := store.Cursor(nil); ; {
		wants, next, err := r.store.Missing(ctx, after, batchChunks)
		if err != nil {
			return err
		}
		for len(wants) > 0 {
			n, size := 0, int64(0)
			// At a low rate, a full batch would be a burst of several seconds' worth.
			for limit := min(batchBytes, r.Replica.RebuildRate()/4+1); n < len(wants) && size < limit; n++ {
				size += wants[n].Bytes()
			}
			if err := r.admit(ctx, size); err != nil {
				return err
			}
			if err := fill(wants[:n:n]); err != nil {
				return err
			}
			wants = wants[n:]
		}
		if after = next; after == nil {
			return nil
		}
	}
}

// admit waits until a batch of the given size may be requested.
func (r *rebuild) admit(ctx context.Context, size int64) error {
	if ok, err := r.TakeSpace(size); err == nil && !ok {
		return errNoSpace
	}
	due := r.started.Add(time.Duration(float64(r.bytes) / float64(r.Replica.RebuildRate()) * float64(time.Second)))
	if wait := time.Until(due); wait > 0 {
		sleep(ctx, wait)
	}
	r.started, r.bytes = time.Now(), size
	switch unsaved := r.store.Counts().UnsavedBytes; {
	case unsaved >= 3*fillUnsaved:
		return r.Apply.AwaitCheckpoint(ctx)
	case unsaved >= fillUnsaved:
		r.Apply.RequestCheckpoint()
	}
	return ctx.Err()
}

// nextPeer returns the next usable peer in round-robin order, or 0 if there is none.
func (r *rebuild) nextPeer(tried []uint64) uint64 {
	peers := r.peers()
	r.mu.Lock()
	defer r.mu.Unlock()
	peers = slices.DeleteFunc(peers, func(id uint64) bool { return r.useless[id] || slices.Contains(tried, id) })
	if len(peers) == 0 {
		return 0
	}
	r.turn++
	return peers[r.turn%len(peers)]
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
		if err != nil || len(left) == len(wants) {
			r.mu.Lock()
			r.useless[peer] = true
			r.mu.Unlock()
		}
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
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	request := wire.Request(wire.BulkContents)
	for i := range wants {
		request = wants[i].Append(request)
	}
	response, err := r.Replica.Peers.Fetch(ctx, peer, request)
	if err != nil {
		return wants, err
	}
	defer response.Close()
	var body bytes.Buffer
	reader := bufio.NewReader(response)
	for i, want := range wants {
		if err := readSized(reader, &body); err != nil {
			return append(left, wants[i:]...), err
		}
		switch err := r.storeContent(r.store, peer, body.Bytes()); {
		case errors.Is(err, errNoValidContent) || body.Bytes()[0] == wire.ContentBehind:
			left = append(left, want)
		case err != nil && !errors.Is(err, errRetryLater):
			return append(left, wants[i:]...), err
		}
	}
	_, err = io.Copy(io.Discard, reader) // reaching the end lets the transport reuse the connection
	return left, err
}

// readSized replaces the content of body with the next part of a response to BulkContents.
func readSized(r io.Reader, body *bytes.Buffer) error {
	var size uint32
	if err := binary.Read(r, binary.LittleEndian, &size); err != nil {
		return err
	}
	if size == 0 || size > store.MaxContent+1 {
		return fmt.Errorf("%w: invalid content size of %d bytes in a batch response", wire.ErrMessage, size)
	}
	body.Reset()
	body.Grow(int(size) + bytes.MinRead)
	_, err := io.CopyN(body, r, int64(size))
	return err
}

// sendContents responds to BulkContents.
func (s *Server) sendContents(ctx context.Context, request []byte, w io.Writer) error {
	if len(request)%store.WantSize != 0 {
		return fmt.Errorf("%w: invalid batch request size of %d bytes", wire.ErrMessage, len(request))
	}
	var buf []byte
	for want := range slices.Chunk(request, store.WantSize) {
		var err error
		if buf, err = s.appendContent(ctx, append(buf[:0], 0, 0, 0, 0), want); err != nil {
			return err
		}
		binary.LittleEndian.PutUint32(buf, uint32(len(buf)-4))
		if _, err := w.Write(buf); err != nil {
			return err
		}
	}
	return nil
}
