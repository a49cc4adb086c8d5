package bucketrepair

import (
	"context"
	"errors"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

const (
	// reservation is how many segment names a shipper reserves at a time.
	reservation = 32
	// minKeep is the default of shipKeep. It is used because the class's value was lost with the
	// catalog.
	minKeep = 24 * time.Hour
)

// addLogs attaches each run of consecutive log segments to the snapshots that it can be replayed
// on. The newest run stays reserved for a shipper that may still be appending to it. Segments that
// cannot be replayed on any snapshot become garbage.
func (r *repair) addLogs(ctx context.Context, c *pack.Catalogue, manifests []*pack.Manifest) error {
	keep := max(r.Hold, minKeep)
	for i, run := range r.objects.runs {
		owner, base, err := r.attach(ctx, c, manifests, run)
		if err != nil {
			return err
		}
		if i < len(r.objects.runs)-1 {
			continue
		}
		c.Shipping = pack.Shipping{Owner: owner, Chain: catalogue.UnknownChain, Held: run, Keep: keep}
		held := &c.Shipping.Held
		if c.Owner.Epoch > run.Epoch { // the run's shipper was replaced by a newer owner
			held.First = held.End
			continue
		}
		held.End += (reservation - run.End%reservation) % reservation
		if base != nil {
			held.First, base.Log.End = base.Log.First, held.End
		}
	}
	current := c.Base()
	for _, s := range c.Bases() {
		pin := pack.Pin{ID: pack.LogPin, For: c.Volume, Until: r.now.Add(keep)}
		if s == current {
			pin.Until = pack.Forever
		}
		s.Pins = append(s.Pins, pin)
	}
	held := c.HeldSegments()
	for _, run := range r.objects.runs {
		for _, unused := range run.Without(held) {
			c.Garbage = append(c.Garbage, pack.Garbage{Segments: unused, Since: r.now})
		}
	}
	return nil
}

// attach sets the log of each snapshot whose last record is in the run. It returns the owner that
// wrote the run, if a manifest names it, and the last such snapshot or nil.
func (r *repair) attach(ctx context.Context, c *pack.Catalogue, manifests []*pack.Manifest, run pack.Segments,
) (owner pack.Owner, base *pack.Snapshot, _ error) {
	owner.Epoch = run.Epoch
	for _, m := range manifests {
		s := c.Find(m.Number)
		if m.Position.Epoch != run.Epoch {
			continue
		}
		owner = m.Position.Owner
		// Older manifests do not record whether the snapshot is automatic, so any may be a base.
		if !s.Automatic && m.Volume != "" {
			continue
		}
		first, summary, err := r.findRecord(ctx, run, m.Position.Seq)
		if err != nil {
			return owner, nil, err
		}
		if first == run.End || summary.After > m.Position.Seq || base != nil && first < base.Log.First {
			continue
		}
		if base != nil && base.Log.First == first {
			base.Log = pack.Log{}
		} else if base != nil {
			base.Log.End, base.Log.Stored = first+1, first+1
		}
		base = s
		base.Log = pack.Log{Epoch: run.Epoch, First: first, End: run.End, Stored: run.End,
			Since: summary.Until}
	}
	return owner, base, nil
}

// findRecord returns the first readable segment of a run that extends to record seq, or run.End if
// there is none.
func (r *repair) findRecord(ctx context.Context, run pack.Segments, seq record.Seq) (uint32, pack.Summary, error) {
	found, summary := run.End, pack.Summary{}
	for from, to := run.First, run.End; from < to; {
		middle := from + (to-from)/2
		n, s, err := r.nextReadable(ctx, run.Epoch, middle, to)
		switch {
		case err != nil:
			return 0, s, err
		case n == to:
			to = middle
		case s.Last >= seq:
			found, summary, to = n, s, middle
		default:
			from = n + 1
		}
	}
	return found, summary, nil
}

// nextReadable returns the first segment in [n, end) with an intact summary; end if there is none.
func (r *repair) nextReadable(ctx context.Context, epoch record.Epoch, n, end uint32) (uint32, pack.Summary, error) {
	for ; n < end; n++ {
		var s pack.Summary
		key, head := r.Source.Volume.Segment(epoch, n), make([]byte, pack.SegmentHead)
		_, _, err := r.Source.Bucket.Get(ctx, key, head, 0)
		if err == nil {
			s, err = pack.OpenSummary(key, head, r.Source.Keys)
		}
		if !isCorrupt(err) && !errors.Is(err, bucket.ErrNotFound) {
			return n, s, err
		}
	}
	return end, pack.Summary{}, nil
}
