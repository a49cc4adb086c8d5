package catchup

import (
	"context"
	"errors"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/telemetry"
)

// Tier has content of a replica that its disk has not: a bucket.
type Tier interface {
	// Fetch brings the store those of blocks [first, first+n) of a chunk that were left to the tier; false if
	// none was. The caller holds the store.
	Fetch(ctx context.Context, ino meta.Ino, chunk uint64, first, n uint32) (bool, error)
	// Heal brings it blocks that are bad, likewise.
	Heal(ctx context.Context, want store.Want) error
	// MakeRoom waits until so much content has left a full disk that bytes fit; false if they will not.
	MakeRoom(ctx context.Context, bytes int64) bool
	// Hot lists the chunks that programs here use. The caller holds the store.
	Hot(ctx context.Context) ([]store.Want, error)
	// Run works in the background until the context ends.
	Run(ctx context.Context)
}

// SetTier gives the replica one.
func (f *Filler) SetTier(t Tier) { f.tier.Store(t) }

// Tier is the replica's; nil if it has none.
func (f *Filler) Tier() Tier {
	t, _ := f.tier.Load().(Tier)
	return t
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

// heal asks the peers, and then the tier.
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

// export is store.Export with what the tier has. So a peer is filled whether it has a bucket or not.
func (f *Filler) export(ctx context.Context, want store.Want) (store.Content, error) {
	c, err := f.Replica.Store().Export(want)
	if err != nil || c.Blocks == want.Blocks || f.Tier() == nil {
		return c, err
	}
	// While the bucket is away, the asker must have time left for each of up to four peers.
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout*3/10)
	defer cancel()
	for first, n := range want.Blocks.Without(c.Blocks).Runs() {
		if _, err := f.fetchCold(ctx, want.Ino, want.Chunk, first, n); err != nil {
			break // the peer gets what is here, and asks others for the rest
		}
	}
	return f.Replica.Store().Export(want)
}
