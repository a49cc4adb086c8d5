package catchup

import (
	"context"
	"errors"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/telemetry"
)

// Tier is a bucket that holds content that is not on the replica's disk.
type Tier interface {
	// Fetch downloads into the store those blocks in [first, first+n) of a chunk that are only in
	// the tier. It returns false if there are none. The caller must hold the store.
	Fetch(ctx context.Context, ino meta.Ino, chunk uint64, first, n uint32) (bool, error)
	// Heal downloads replacements for corrupt blocks. The caller must hold the store.
	Heal(ctx context.Context, want store.Want) error
	// Evicts reports whether the replica may keep content only in the tier.
	Evicts() bool
	// EvictAbsent records the listed blocks as evicted, if they are absent and the tier can protect
	// them from deletion. It may modify lists. The caller must hold the store.
	EvictAbsent(ctx context.Context, lists []store.SealList) error
	// MakeRoom waits until enough content is evicted from a full disk for bytes to fit. It returns
	// false if that is not possible.
	MakeRoom(ctx context.Context, bytes int64) bool
	// Hot lists the chunks that local applications use frequently. The caller must hold the store.
	Hot(ctx context.Context) ([]store.Want, error)
	// Run works in the background until the context ends.
	Run(ctx context.Context)
}

// SetTier attaches a tier to the replica.
func (f *Filler) SetTier(t Tier) { f.tier.Store(t) }

// Tier returns the replica's tier, or nil if it has none.
func (f *Filler) Tier() Tier {
	t, _ := f.tier.Load().(Tier)
	return t
}

// leftToRestore reports whether a rebuild failed only because no peer has the content that a lazy
// restore is still downloading.
func (f *Filler) leftToRestore(err error) bool {
	return f.Restoring() && (errors.Is(err, errNoValidContent) || errors.Is(err, ErrNoPeers))
}

// Restoring reports whether the replica has an origin.
func (f *Filler) Restoring() bool {
	t, ok := f.Tier().(interface{ Restoring() bool })
	return ok && t.Restoring()
}

func (f *Filler) fetchCold(ctx context.Context, ino meta.Ino, chunk uint64, first, n uint32) (bool, error) {
	if t := f.Tier(); t != nil {
		cold, err := t.Fetch(ctx, ino, chunk, first, n)
		if cold {
			telemetry.FetchedFromBucket(ctx)
		}
		return cold, err
	}
	return false, nil
}

// heal fetches valid content from the peers, and falls back to the tier.
func (f *Filler) heal(ctx context.Context, s *store.Store, want store.Want) error {
	err := f.fetchWithin(ctx, s, want)
	if err == nil || f.Tier() == nil {
		return err
	}
	if errTier := f.Tier().Heal(ctx, want); errTier != nil {
		return errors.Join(err, errTier)
	}
	return nil
}

// withEvicted completes c, the export of want, with evicted blocks that it fetches from the tier. A
// peer can thus be rebuilt even if it does not evict or has no access to the bucket.
func (f *Filler) withEvicted(ctx context.Context, want store.Want, c store.Content) (store.Content, error) {
	if c.Blocks == want.Blocks || f.Tier() == nil {
		return c, nil
	}
	// Limit the wait for an unavailable bucket, so that the requester has time to try up to four
	// peers.
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout*3/10)
	defer cancel()
	for first, n := range want.Blocks.Without(c.Blocks).Runs() {
		if _, err := f.fetchCold(ctx, want.Ino, want.Chunk, first, n); err != nil {
			break // send the local blocks; the requester asks other peers for the remainder
		}
	}
	return f.Replica.Store().Exporter.Export(want)
}
