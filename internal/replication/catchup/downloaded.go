package catchup

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// The origin is read from the bucket only once. The leader downloads it, after it has copied what its
// peers have. The other replicas repeatedly ask their peers which of their absent blocks are present,
// and copy those. They request no other block, because the peer would download it for them.

const (
	queryTimeout = 3 * time.Second // for a request that a peer serves from its metadata
	// The delay between two passes of copyDownloaded is copyPause, plus copyPausePerChunk for each
	// chunk of the volume. The latter limits the CPU time that scanning the metadata takes.
	copyPause         = 500 * time.Millisecond
	copyPausePerChunk = 100 * time.Microsecond
	bitmapSize        = 32
)

// MayDownload reports whether this replica is the one that downloads the origin in the background.
func (f *Filler) MayDownload() bool {
	status := f.Log.Status()
	return f.Log.Alone() || status.Leader == f.Replica.ID && f.copiedInTerm.Load() == status.Term
}

// copyDownloaded makes one pass that copies the absent blocks that peers have.
func (f *Filler) copyDownloaded(ctx context.Context, s *store.Store) error {
	if f.MayDownload() {
		return nil
	}
	status, r := f.Log.Status(), f.newRebuild(s)
	err := f.traced("rebuild.downloaded", s, func() error {
		workers, ctx := errgroup.WithContext(ctx)
		workers.SetLimit(batchWorkers)
		err := r.eachPage(ctx, func(wants []store.Want) error { return r.copyPage(ctx, workers, wants) })
		if failed := workers.Wait(); failed != nil {
			return failed
		}
		return err
	})
	if status.Leader == f.Replica.ID && ctx.Err() == nil { // a failing peer must not block the download
		f.copiedInTerm.Store(status.Term)
	}
	return err
}

// copyPage requests each of the wanted blocks from the first peer that has it.
func (r *rebuild) copyPage(ctx context.Context, workers *errgroup.Group, wants []store.Want) error {
	for _, peer := range r.peers() {
		if len(wants) == 0 || r.isUseless(peer) {
			continue
		}
		present, others, err := r.splitByPresence(ctx, peer, wants)
		if err != nil {
			r.setUseless(peer)
			continue
		}
		err = r.splitPage(ctx, present, func(batch []store.Want) error {
			return r.start(ctx, workers, func() error {
				_, err := r.fillFrom(ctx, peer, batch) // the next pass repeats the chunks that have changed
				return err
			})
		})
		if wants = others; err != nil {
			return err
		}
	}
	return ctx.Err()
}

// copyOnDemand copies the absent blocks that a reader needs, if a peer may have downloaded them. The
// reader falls back to the bucket, so errors are ignored.
func (f *Filler) copyOnDemand(ctx context.Context, ino meta.Ino, chunk uint64, first, n uint32) {
	s := f.Replica.Store()
	if s.Filler.Complete() || !f.Restoring() || f.MayDownload() {
		return
	}
	for _, peer := range f.peers() {
		want, err := s.Filler.Want(ino, chunk, first, n)
		if err != nil || want.IsZero() {
			return
		}
		if peer == f.slowPeer.Load() {
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, peerTimeout)
		present, _, err := f.splitByPresence(attempt, peer, []store.Want{want})
		if len(present) > 0 {
			err = f.fetchFrom(attempt, s, peer, present[0])
		}
		if err != nil && attempt.Err() != nil && ctx.Err() == nil {
			f.slowPeer.Store(peer)
		}
		cancel()
	}
}

// splitByPresence divides the wanted blocks into those that a peer has, and the others.
func (f *Filler) splitByPresence(ctx context.Context, peer uint64, wants []store.Want,
) (present, others []store.Want, _ error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	request, size := wire.Request(wire.BulkPresent), int64(len(wants))*bitmapSize
	for i := range wants {
		request = wants[i].Append(request)
	}
	response, err := f.bulkRequest(ctx, peer, request, size, size+1) // reading to the end keeps the connection usable
	if err != nil {
		return nil, nil, err
	}
	if int64(len(response)) != size {
		return nil, nil, fmt.Errorf("%w: the list of present blocks has %d bytes, expected %d", wire.ErrMessage, len(response), size)
	}
	for i, w := range wants {
		has, lacks := w, w
		has.Blocks = w.Blocks.And(meta.DecodeBitmap(response[i*bitmapSize:]))
		lacks.Blocks = w.Blocks.Without(has.Blocks)
		present, others = append(present, has), append(others, lacks)
	}
	empty := func(w store.Want) bool { return w.IsZero() }
	return slices.DeleteFunc(present, empty), slices.DeleteFunc(others, empty), nil
}

// sendPresent responds to BulkPresent.
func (s *Server) sendPresent(request []byte, w io.Writer) error {
	wants, err := decodeWants(request)
	if err != nil {
		return err
	}
	if len(wants) == 0 || len(wants) > batchChunks {
		return fmt.Errorf("%w: request for present blocks lists %d chunks, expected 1 to %d",
			wire.ErrMessage, len(wants), batchChunks)
	}
	response := make([]byte, 0, len(wants)*bitmapSize)
	for _, want := range wants {
		present, err := s.Replica.Store().Filler.Present(want)
		if err != nil {
			return err
		}
		response = present.Append(response)
	}
	_, err = w.Write(response)
	return err
}
