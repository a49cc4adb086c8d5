package catchup

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// coldPage is the state of skipCold for one result of store.Missing.
type coldPage struct {
	asked  time.Time // when the peers last listed their evicted blocks
	failed bool      // the tier failed, so the rest of the page is transferred in full
}

// skipCold records the wanted blocks that any peer has evicted as evicted here too, and returns the
// remaining wants. Every usable peer has those on disk, so that no replica reads from the bucket.
// Peers keep evicting, so their lists are requested again after staleAfter.
//
// A failure of a peer or of the tier is not an error. The blocks then stay absent, and the peer
// that receives the request for their content downloads them.
func (r *rebuild) skipCold(ctx context.Context, page *coldPage, wants []store.Want) ([]store.Want, error) {
	tier := r.Tier()
	if tier == nil || !tier.Evicts() || page.failed || time.Since(page.asked) < staleAfter {
		return wants, nil
	}
	for _, peer := range r.usablePeers(nil) {
		lists, size, err := r.requestEvicted(ctx, peer, wants)
		if err != nil { // the peer is unavailable or an older version, so prefer the others
			r.setUseless(peer)
		}
		if len(lists) == 0 {
			continue
		}
		if err := r.admit(ctx, size); err != nil {
			return nil, err
		}
		page.failed = tier.EvictAbsent(ctx, lists) != nil // the tier logs its failures
		if wants, err = r.store.Filler.StillMissing(wants); err != nil || len(wants) == 0 || page.failed {
			return wants, err
		}
	}
	page.asked = time.Now()
	return wants, nil
}

// requestEvicted returns the wanted blocks that a peer has evicted, and the size of its response.
func (r *rebuild) requestEvicted(ctx context.Context, peer uint64, wants []store.Want,
) ([]store.SealList, int64, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	request, limit := wire.Request(wire.BulkEvicted), 1 // reading to the end keeps the connection usable
	for i := range wants {
		request = wants[i].Append(request)
		limit += wants[i].SealListSize()
	}
	response, err := r.bulkRequest(ctx, peer, request, int64(len(request)), int64(limit))
	if err != nil {
		return nil, 0, err
	}
	lists, err := store.DecodeSealLists(response, wants)
	return lists, int64(len(response)), err
}

// sendEvicted responds to BulkEvicted.
func (s *Server) sendEvicted(ctx context.Context, request []byte, w io.Writer) error {
	wants, err := decodeWants(request)
	if err != nil {
		return err
	}
	if len(wants) == 0 || len(wants) > batchChunks {
		return fmt.Errorf("%w: request for evicted blocks lists %d chunks, expected 1 to %d",
			wire.ErrMessage, len(wants), batchChunks)
	}
	// Under write load the requester is often ahead for some chunk, which would then be downloaded.
	if err := s.Log.AwaitApplied(ctx); err != nil {
		return err
	}
	lists, err := s.Replica.Store().Evictor.ExportEvicted(wants)
	if err != nil {
		return err
	}
	var response []byte
	for i := range lists {
		response = lists[i].Append(response)
	}
	_, err = w.Write(response)
	return err
}
