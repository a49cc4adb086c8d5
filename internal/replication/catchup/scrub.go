package catchup

import (
	"context"
	"errors"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/local"
)

// A scrub reads all content from the disk and compares it with its checksums, in the background.
const (
	scrubEvery = 24 * time.Hour   // from the start of one scrub to the start of the next
	scrubFirst = 10 * time.Minute // delay after the process starts, and after a failed scrub
	// minScrubRate is in bytes per second. A large volume is read faster, so that its scrub
	// finishes within scrubWithin.
	minScrubRate = 16 << 20
	scrubWithin  = 20 * time.Hour
)

// scrubRate returns the scrub rate, in bytes per second, for a given amount of content.
func scrubRate(content int64) int64 { return max(minScrubRate, content/int64(scrubWithin/time.Second)) }

// RunScrubs scrubs periodically until the context is done. It also scrubs after every state
// transfer, because the content that the replica kept from before the transfer has not been
// verified.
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
		// Cancellation by a state transfer or by shutdown is not an error.
		if err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, local.ErrUnavailable) {
			f.Replica.Logger.Error("scrub ended early, or found corrupt content that no peer could repair", "err", err)
		}
	}
}

// Scrubbed is the result of a scrub.
type Scrubbed struct {
	Bytes  int64 `json:"bytes"`  // bytes read
	Bad    int64 `json:"bad"`    // corrupt blocks found
	Healed int64 `json:"healed"` // corrupt blocks repaired from a peer or the tier
	// Cached explains why the scrub may have read the page cache instead of the disk. It is empty
	// if the scrub read the disk.
	Cached string `json:"cached,omitempty"`
}

// Scrub reads all content of this replica from disk at up to rate bytes per second (0 means
// unlimited), verifies it against its seals, and repairs corrupt blocks from a peer. If no peer has
// valid data for a block, the scrub continues and reports the error at the end.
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
	_, err = s.Scrubber.ScrubWithin(ctx, nil, rate, f.Replica.Pace, func(w store.Want) error {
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
	if r.Cached = s.Filler.Cached(); r.Cached != "" {
		f.Replica.Logger.Warn("scrub could not bypass the page cache; "+
			"cached data may hide corruption on disk", "why", r.Cached)
	}
	// Make the repairs durable, so that a power failure cannot bring the corrupt data back.
	if r.Healed > 0 && err == nil {
		err = f.Apply.AwaitCheckpoint(ctx)
	}
	return r, errors.Join(err, left)
}
