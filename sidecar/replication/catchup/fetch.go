package catchup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/replication/local"
	"github.com/remora-storage/remora/sidecar/replication/wire"
	"github.com/remora-storage/remora/telemetry"
)

const (
	fetchTimeout  = 10 * time.Second // for one fetch, after which the reader gets an error
	peerTimeout   = time.Second      // for one peer at first, if another one can be asked; it doubles
	minRetryDelay = 5 * time.Millisecond
	maxRetryDelay = 100 * time.Millisecond
)

// ErrNoPeers: there is no other replica.
var ErrNoPeers = errors.New("the volume has only one replica")

var (
	errNoValidContent = errors.New("the peer has no valid data for these blocks either")
	errRetryLater     = errors.New("the peer or this replica has not yet applied the latest write to these blocks")
)

// Fetch implements cachefs.Source: it brings content that is absent, or bad, from a peer or the tier.
func (f *Filler) Fetch(ctx context.Context, ino meta.Ino, chunk uint64, first, n uint32) error {
	if f.Log.Alone() && f.Tier() == nil {
		return ErrNoPeers
	}
	ctx, done, err := f.Replica.Hold(ctx)
	if err != nil {
		return err
	}
	defer done()
	cold, errCold := f.fetchCold(ctx, ino, chunk, first, n)
	if cold && errCold == nil {
		return nil
	}
	s := f.Replica.Store()
	want, err := s.Want(ino, chunk, first, n)
	if err != nil || want.IsZero() {
		return err
	}
	if !cold {
		return f.heal(ctx, s, want)
	}
	want.Blocks = want.Blocks.And(meta.BitmapOf(first, n)) // a peer may have evicted the rest, too
	if err := f.fetchWithin(ctx, s, want); err != nil {
		return errors.Join(errCold, err)
	}
	return nil
}

type chunkID struct {
	ino   meta.Ino
	chunk uint64
}

// fetchWithin fetches content in bounded time. Who comes while the same chunk is being fetched waits for
// that, and looks again.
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

// fetch asks the peers in turn, the leader first, until one has the content, or all have said that they have
// it not. A peer that cannot be reached, or has not applied enough yet, is asked again. A peer with a
// slow disk gets only a part of the time, so that it does not hide one that would respond.
func (f *Filler) fetch(ctx context.Context, s *store.Store, want store.Want) error {
	timeout := peerTimeout
	for pause := minRetryDelay; ; pause = min(2*pause, maxRetryDelay) {
		var errs []error
		others := f.peers()
		if i := slices.Index(others, f.slowPeer.Load()); i >= 0 {
			others = slices.Concat(others[:i], others[i+1:], others[i:i+1])
		}
		if len(others) == 1 {
			timeout = fetchTimeout
		}
		again := len(others) == 0 // a new replica does not know them yet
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
		sleep(ctx, pause)
	}
}

// fetchFrom asks one peer. With nil there is reason to look again.
func (f *Filler) fetchFrom(ctx context.Context, s *store.Store, peer uint64, want store.Want) error {
	request := want.Append(wire.Request(wire.BulkContent))
	b, err := f.bulkRequest(ctx, peer, request, want.Bytes()+32<<10, store.MaxContent+2)
	if err != nil {
		return err
	}
	return f.storeContent(s, peer, b)
}

// storeContent takes a peer's response to one Want, which is not empty.
func (f *Filler) storeContent(s *store.Store, peer uint64, b []byte) error {
	switch b[0] {
	case wire.ContentBehind:
		return errRetryLater
	case wire.ContentGone:
		return nil // so it will be here
	}
	c, err := store.DecodeContent(b[1:])
	if err != nil {
		return err
	}
	filled, err := s.Fill(c)
	switch {
	case errors.Is(err, store.ErrBehind):
		return nil // it has changed: look again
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
	return nil // somebody else has brought it
}
