package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// ErrTimeUnavailable means that the shipped log does not cover the requested point in time.
var ErrTimeUnavailable = errors.New("the bucket cannot restore that point in time")

// FormatTime formats a time with full precision, so that users can pass it back to select the same
// point in time.
func FormatTime(t time.Time) string { return t.Local().Format(time.RFC3339Nano) }

// Window is an interval in which any point in time can be restored.
type Window struct {
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
	// Abandoned marks writes that the volume no longer has, because a standby was promoted without them.
	Abandoned bool `json:"abandoned,omitempty"`
}

// Windows returns the restorable intervals of a catalog, oldest first. It does not check for
// corruption; Verify does.
func Windows(ctx context.Context, source *catalogue.Client, c *pack.Catalogue) (all []Window, _ error) {
	bases, from := c.Bases(), time.Time{}
	for i, base := range bases {
		l := segments{source, base.Log}
		from = cmp.Or(from, l.Since)
		if i+1 < len(bases) && l.continuedBy(bases[i+1]) {
			continue
		}
		last, err := l.last(ctx)
		if err != nil {
			return nil, err
		}
		s, err := l.summary(ctx, last)
		for ; IsDamage(err) && last > l.First; last-- {
			s, err = l.summary(ctx, last-1)
		}
		if err != nil && !IsDamage(err) {
			return nil, err
		}
		all, from = append(all, Window{From: from, Until: cmp.Or(s.Until, l.Since)}), time.Time{}
	}
	return all, nil
}

// At returns the state of the volume at time t: a base snapshot plus its shipped log up to t. The
// result has the number of the base, and the time and position of the requested point. An
// ErrTimeUnavailable names the nearest available times.
func At(ctx context.Context, source *catalogue.Client, t time.Time) (*Snapshot, error) {
	c, err := source.Catalogue(ctx)
	if err != nil {
		return nil, err
	}
	if s, err := findTime(ctx, source, c, t); !errors.Is(err, ErrTimeUnavailable) {
		return s, err
	}
	windows, err := Windows(ctx, source, c)
	if err != nil {
		return nil, err
	}
	return nil, TimeUnavailable(windows, t)
}

func findTime(ctx context.Context, source *catalogue.Client, c *pack.Catalogue, t time.Time) (*Snapshot, error) {
	for _, base := range slices.Backward(c.Bases()) {
		l := segments{source, base.Log}
		if l.Since.After(t) {
			continue
		}
		last, err := l.last(ctx)
		if err != nil {
			return nil, err
		}
		if n, err := l.firstReaching(ctx, t, last); err != nil {
			return nil, err
		} else if n <= last {
			return l.snapshotAt(ctx, base.Number, n, t)
		}
		break
	}
	return nil, ErrTimeUnavailable
}

// TimeUnavailable returns the ErrTimeUnavailable for a time outside all windows, which may be in
// any order.
func TimeUnavailable(windows []Window, t time.Time) error {
	var before, after time.Time
	for _, w := range windows {
		if later := w.From.After(t); later && (after.IsZero() || w.From.Before(after)) {
			after = w.From
		} else if !later && w.Until.After(before) {
			before = w.Until
		}
	}
	switch {
	case len(windows) == 0:
		return fmt.Errorf("%w: the volume has no shipped log, which requires ship in its class; "+
			"specify a snapshot instead of a time", ErrTimeUnavailable)
	case before.IsZero():
		return fmt.Errorf("%w: the earliest available time is %s; specify that time, or an older snapshot with @N",
			ErrTimeUnavailable, FormatTime(after))
	case after.IsZero():
		return fmt.Errorf("%w: the latest available time is %s; if the volume is running, more is shipped within "+
			"a minute or its class's ship interval; otherwise specify that time, or @latest",
			ErrTimeUnavailable, FormatTime(before))
	}
	return fmt.Errorf("%w: the shipped log has a gap; the nearest available times are %s and %s",
		ErrTimeUnavailable, FormatTime(before), FormatTime(after))
}

// Latest returns the newest state in the bucket: the end of the shipped log, or the newest snapshot
// if that is at least as recent.
func Latest(ctx context.Context, source *catalogue.Client) (*Snapshot, error) {
	c, err := source.Catalogue(ctx)
	if err != nil {
		return nil, err
	}
	return latest(ctx, source, c)
}

func latest(ctx context.Context, source *catalogue.Client, c *pack.Catalogue) (*Snapshot, error) {
	if c.Site != nil && c.Site.Start.Number != 0 {
		return started(ctx, source, c)
	}
	newest, err := find(ctx, source, c, 0)
	bases := c.Bases()
	if err != nil || len(bases) == 0 {
		return newest, err
	}
	base := bases[len(bases)-1]
	l := segments{source, base.Log}
	if newest.Position.Epoch > l.Epoch {
		return newest, nil
	}
	end, err := endOfLog(ctx, source, base)
	if err == nil && newest.Position.Epoch == l.Epoch && newest.Position.Seq >= end.Position.Seq {
		return newest, nil
	}
	return end, err
}

// snapshotAt returns the base snapshot plus the log up to segment n, ending before the first record
// that is later than t.
func (l segments) snapshotAt(ctx context.Context, base pack.Number, n uint32, t time.Time) (*Snapshot, error) {
	m, err := l.source.Manifest(ctx, base)
	if err != nil {
		return nil, err
	}
	summary, err := l.summary(ctx, n)
	if err == nil && t.Before(summary.Until) {
		summary.Until = t
		err = l.read(ctx, n, func(records []*record.Record) error {
			for _, r := range records {
				if r.Time > t.UnixNano() {
					summary.Last = min(summary.Last, r.Name.Seq-1)
				}
			}
			return nil
		})
	}
	if err != nil {
		return nil, l.withAdvice(ctx, n, err)
	}
	s := New(l.source, m)
	l.End, m.Time = n+1, summary.Until
	s.log, s.Records = l, max(summary.Last, m.Position.Seq)-m.Position.Seq
	m.Position.Seq += s.Records
	return s, nil
}
