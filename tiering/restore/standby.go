package restore

import (
	"cmp"
	"context"
	"time"

	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// started returns the state that a release or a promotion has recorded.
func started(ctx context.Context, source *catalogue.Client, c *pack.Catalogue) (*Snapshot, error) {
	base, err := catalogue.Stored(c, c.Site.Start.Number)
	if err != nil {
		return nil, err
	} else if c.Site.Start.WithLog {
		return endOfLog(ctx, source, base)
	}
	return find(ctx, source, c, base.Number)
}

// endOfLog returns a base snapshot with all of its log.
func endOfLog(ctx context.Context, source *catalogue.Client, base *pack.Snapshot) (*Snapshot, error) {
	l := segments{source, base.Log}
	last, err := l.last(ctx)
	if err != nil {
		return nil, err
	}
	return l.snapshotAt(ctx, base.Number, last, pack.Forever)
}

// ChooseStart returns the arguments of catalogue.Client.Activate for a point in time or, if at is zero,
// for the newest state.
func ChooseStart(ctx context.Context, source *catalogue.Client, at time.Time) (start pack.Start, end catalogue.LogEnd, _ error) {
	if !at.IsZero() {
		s, err := At(ctx, source, at)
		if err != nil {
			return start, end, err
		}
		return pack.Start{Number: s.Number, WithLog: true}, s.logEnd(), nil
	}
	c, err := source.Catalogue(ctx)
	if err != nil {
		return start, end, err
	}
	// The log is read first, so that its end is not later than the newest state.
	if bases := c.Bases(); len(bases) > 0 {
		tail, err := endOfLog(ctx, source, bases[len(bases)-1])
		if err != nil {
			return start, end, err
		}
		end = tail.logEnd()
	}
	s, err := latest(ctx, source, c)
	if err != nil {
		return start, end, err
	}
	if start = (pack.Start{Number: s.Number, WithLog: s.log.End > 0}); start.WithLog {
		end = s.logEnd()
	}
	return start, end, nil
}

func (s *Snapshot) logEnd() catalogue.LogEnd {
	l := s.log.Log
	l.Stored, l.Last, l.Until = l.End, s.Position.Seq, s.Time.UTC()
	return catalogue.LogEnd{Base: s.Number, Log: l}
}

// Trailing returns a state that is about delay older than the end of the newest base's log, but not older
// than that base. It ends with a whole segment, so that Continue downloads each segment once.
func Trailing(ctx context.Context, source *catalogue.Client, c *pack.Catalogue, delay time.Duration) (*Snapshot, error) {
	s, err := latest(ctx, source, c)
	if err != nil || s.log.End == 0 || !s.log.Until.IsZero() {
		return s, err
	}
	n, err := s.log.firstReaching(ctx, s.Time.Add(-delay), s.log.End-1)
	if err != nil {
		return nil, err
	}
	return s.log.snapshotAt(ctx, s.Number, n, pack.Forever)
}

// tailBases is how many of the newest bases a Tail reads.
const tailBases = 4

// Tail returns the newest Windows of a catalog repeatedly, and reads only the segments that are new. The
// zero value is ready for use.
type Tail struct{ read map[pack.Number]uint32 }

// Windows returns the newest restorable intervals, oldest first. Each ends at a segment that it has just
// read. After a revert, the only interval is its result, because the end of the old log would undo it.
func (t *Tail) Windows(ctx context.Context, source *catalogue.Client, c *pack.Catalogue) (all []Window, _ error) {
	bases, from, read := c.Bases(), time.Time{}, map[pack.Number]uint32{}
	if s := c.Latest(); s != nil && s.Revert == pack.RevertComplete && (c.Site == nil || c.Site.Start.Number == 0) {
		return []Window{{From: s.Time, Until: s.Time}}, nil
	}
	bases = bases[max(0, len(bases)-tailBases):]
	for i, base := range bases {
		l := segments{source, base.Log}
		if from = cmp.Or(from, l.Since); i+1 < len(bases) && l.continuedBy(bases[i+1]) {
			continue
		}
		w := Window{From: from}
		for n := min(max(l.Stored-1, t.read[base.Number]), l.End-1); n < l.End; n++ {
			s, err := l.summaryOnce(ctx, n)
			if IsDamage(err) {
				break
			} else if err != nil {
				return nil, err
			}
			w.Until, read[base.Number] = s.Until, n
		}
		if from = (time.Time{}); !w.Until.IsZero() {
			all = append(all, w)
		}
	}
	t.read = read
	return all, nil
}
