package catchup

import (
	"context"
	"errors"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/replication/local"
)

// A scrub reads all content from the disk and compares it with its checksums, in the background.
const (
	scrubEvery = 24 * time.Hour   // from the start of one scrub to the start of the next
	scrubFirst = 10 * time.Minute // after the process starts, and after a failed scrub
	// minScrubRate is in bytes per second. A larger volume is read faster, within scrubWithin.
	minScrubRate = 16 << 20
	scrubWithin  = 20 * time.Hour
)

// scrubRate returns the bytes per second at which so much content is scrubbed.
func scrubRate(content int64) int64 { return max(minScrubRate, content/int64(scrubWithin/time.Second)) }

// RunScrubs scrubs until the context ends. It also scrubs after every state transfer: nothing has
// read the content that the replica kept since before it was away.
func (f *Filler) RunScrubs(ctx context.Context) {
	for wait := scrubFirst; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		case <-f.scrubWanted:
		}
		start, rate := time.Now(), int64(minScrubRate)
		if s := f.Replica.Store(); s != nil {
			rate = scrubRate(s.Counts().ResidentBytes)
		}
		_, err := f.Scrub(ctx, rate)
		if wait = max(scrubEvery-time.Since(start), scrubFirst); err != nil {
			wait = scrubFirst
		}
		// A state transfer cancels a scrub, and so does the end of the process.
		if err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, local.ErrUnavailable) {
			f.Replica.Logger.Error("scrub ended early, or found corrupt content that no peer could repair", "err", err)
		}
	}
}

// Scrubbed is what a scrub did.
type Scrubbed struct {
	Bytes  int64 `json:"bytes"`  // read
	Bad    int64 `json:"bad"`    // blocks
	Healed int64 `json:"healed"` // of these, with content from a peer
	// Cached is why content may have come from memory and not from the disk; empty: it did not.
	Cached string `json:"cached,omitempty"`
}

// Scrub reads all content of this replica from the disk, at most rate bytes a second (0: as fast as it can),
// compares it with its seals and heals from a peer what does not fit. Where nobody has a good copy, it goes
// on, and says so at the end.
func (f *Filler) Scrub(ctx context.Context, rate int64) (Scrubbed, error) {
	r := Scrubbed{}
	ctx, done, err := f.Replica.Hold(ctx)
	if err != nil {
		return r, err
	}
	defer done()
	s := f.Replica.Store()
	before := s.Counts()
	var left error
	_, err = s.Scrub(ctx, nil, rate, func(w store.Want) error {
		bad := w.Bytes() / record.BlockSize
		r.Bad += bad
		if err := f.heal(ctx, s, w); err != nil {
			left = errors.Join(left, err)
			return ctx.Err()
		}
		r.Healed += bad
		return nil
	})
	r.Bytes = s.Counts().ScrubbedBytes - before.ScrubbedBytes
	if r.Cached = s.Cached(); r.Cached != "" {
		f.Replica.Logger.Warn("scrub could not bypass the page cache; "+
			"cached data may hide corruption on disk", "why", r.Cached)
	}
	if r.Healed > 0 && err == nil { // it is healed when a power cut does not bring back what was there
		err = f.Apply.AwaitCheckpoint(ctx)
	}
	return r, errors.Join(err, left)
}
