package catchup

import (
	"context"
	"io"
	"slices"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// maxHot is the maximum number of chunks in a response to BulkHot.
const maxHot = 32 << 10

// PeersHot asks the peers which chunks their applications use frequently. Only the owner's replica
// returns any.
func (f *Filler) PeersHot(ctx context.Context) (hot []store.Want) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	for _, peer := range f.peers() {
		b, err := f.bulkRequest(ctx, peer, wire.Request(wire.BulkHot), 0, maxHot*store.WantSize)
		if err != nil {
			continue // the peer has no hot chunks, is unavailable, or runs a release without eviction
		}
		for encoded := range slices.Chunk(b, store.WantSize) {
			if w, err := store.DecodeWant(encoded); err == nil {
				hot = append(hot, w)
			}
		}
		break
	}
	return hot
}

func (f *Filler) sendHot(ctx context.Context, w io.Writer) error {
	if f.Tier() == nil {
		return nil
	}
	hot, err := f.Tier().Hot(ctx)
	if err != nil || len(hot) == 0 {
		return err
	}
	var b []byte
	for i := range min(len(hot), maxHot) {
		b = hot[i].Append(b)
	}
	_, err = w.Write(b)
	return err
}
