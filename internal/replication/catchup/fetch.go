package catchup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/wire"
	"github.com/remora-storage/remora/telemetry"
)

const (
	fetchTimeout  = 10 * time.Second // for a whole fetch; the reader then gets an error
	peerTimeout   = time.Second      // initial timeout per peer if there are several; doubles on expiry
	minRetryDelay = 5 * time.Millisecond
	maxRetryDelay = 100 * time.Millisecond
)

// ErrNoPeers means that the volume has no other replica.
var ErrNoPeers = errors.New("the volume has only one replica")

var (
	errNoValidContent = errors.New("the peer has no valid data for these blocks either")
	errRetryLater     = errors.New("the peer or this replica has not yet applied the latest write to these blocks")
)

// Fetch retrieves missing or corrupt content from a peer or from the tier. It implements
// cachefs.Source.
func (f *Filler) Fetch(ctx context.Context, ino meta.Ino, chunk uint64, first, n uint32) error {
	if f.Log.Alone() && f.Tier() == nil {
		return ErrNoPeers
	}
	ctx, done, err := f.Replica.Hold(ctx)
	if err != nil {
		return err
	}
	defer done()
	f.copyOnDemand(ctx, ino, chunk, first, n)
	cold, errCold := f.fetchCold(ctx, ino, chunk, first, n)
	if cold && errCold == nil {
		return nil
	}
	s := f.Replica.Store()
	want, err := s.Filler.Want(ino, chunk, first, n)
	if err != nil || want.IsZero() {
		return err
	}
	if !cold {
		return f.heal(ctx, s, want)
	}
	// Request only the blocks that are needed, because the peer may also have evicted the others.
	want.Blocks = want.Blocks.And(meta.BitmapOf(first, n))
	if err := f.fetchWithin(ctx, s, want); err != nil {
		return errors.Join(errCold, err)
	}
	return nil
}

type chunkID struct {
	ino   meta.Ino
	chunk uint64
}

// fetchWithin fetches content from peers within fetchTimeout. If the same chunk is already being
// fetched, it waits for that fetch and returns nil, and the caller must check the store again.
func (f *Filler) fetchWithin(ctx context.Context, s *store.Store, want store.Want) error {
	if f.Log.Alone() {
		return ErrNoPeers
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	key := chunkID{want.Ino, want.Chunk}
	f.mu.Lock()
	if other := f.fetching[key]; other != nil {
		f.mu.Unlock()
		select {
		case <-other:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	mine := make(chan struct{})
	f.fetching[key] = mine
	f.mu.Unlock()
	defer func() {
		f.mu.Lock()
		delete(f.fetching, key)
		f.mu.Unlock()
		close(mine)
	}()
	return f.fetch(ctx, s, want)
}

// fetch tries the peers in turn, the leader first, until one provides the content or all report
// that they do not have it. It retries peers that are unreachable or have not applied enough yet.
// Each peer gets only part of the timeout, so that a peer with a slow disk does not hide a healthy
// one.
func (f *Filler) fetch(ctx context.Context, s *store.Store, want store.Want) error {
	timeout := peerTimeout
	retry := backoff.Exponential{First: minRetryDelay, Max: maxRetryDelay}
	for {
		var errs []error
		others := f.peers()
		if i := slices.Index(others, f.slowPeer.Load()); i >= 0 {
			others = slices.Concat(others[:i], others[i+1:], others[i:i+1])
		}
		if len(others) == 1 {
			timeout = fetchTimeout
		}
		again := len(others) == 0 // a new replica does not know its peers yet
		if again && f.Log.Status().Leader == f.Replica.ID && len(f.Log.Status().Voters) == 1 {
			return ErrNoPeers
		}
		for _, peer := range others {
			attempt, cancel := context.WithTimeout(ctx, timeout)
			err := f.fetchFrom(attempt, s, peer, want)
			if err != nil && attempt.Err() != nil && ctx.Err() == nil {
				f.slowPeer.Store(peer)
				timeout *= 2
			}
			cancel()
			if err == nil {
				telemetry.FetchedFrom(ctx, peer)
				return nil
			}
			again = again || !errors.Is(err, errNoValidContent)
			errs = append(errs, fmt.Errorf("peer %016x: %w", peer, err))
		}
		if !again || ctx.Err() != nil {
			return fmt.Errorf("fetch content of inode %d, chunk %d: %w", want.Ino, want.Chunk,
				errors.Join(append(errs, ctx.Err())...))
		}
		retry.Wait(ctx)
	}
}

// fetchFrom requests content from one peer. If it returns nil, the caller should check the store
// again.
func (f *Filler) fetchFrom(ctx context.Context, s *store.Store, peer uint64, want store.Want) error {
	request := want.Append(wire.Request(wire.BulkContent))
	b, err := f.bulkRequest(ctx, peer, request, want.Bytes()+32<<10, store.MaxContent+2)
	if err != nil {
		return err
	}
	return f.storeContent(s, peer, b)
}

// storeContent stores a peer's response to one Want. b must not be empty.
func (f *Filler) storeContent(s *store.Store, peer uint64, b []byte) error {
	switch b[0] {
	case wire.ContentBehind:
		return errRetryLater
	case wire.ContentGone:
		return nil // the content was deleted, and this replica will apply the deletion too
	}
	c, err := store.DecodeContent(b[1:])
	if err != nil {
		return err
	}
	filled, err := s.Filler.Fill(c)
	return f.fillOutcome(peer, &c, filled, err)
}

// fillOutcome interprets the result of storing a peer's content. It returns nil if asking again
// would not help.
func (f *Filler) fillOutcome(peer uint64, c *store.Content, filled store.Filled, err error) error {
	switch {
	case errors.Is(err, store.ErrBehind):
		return nil // the chunk has changed; the caller checks the store again
	case errors.Is(err, store.ErrForged):
		f.Replica.Logger.Error("rejected content from a peer that failed verification", "peer", local.Name(peer), "err", err)
		return fmt.Errorf("%w: %w", errNoValidContent, err)
	case err != nil:
		return err
	case filled.Blocks+filled.Healed > 0:
		return nil
	case filled.Newer > 0:
		return errRetryLater
	case c.Blocks.IsZero():
		return errNoValidContent
	}
	return nil // another goroutine has already fetched the content
}
