package restore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// segments reads the log behind one base.
type segments struct {
	source *catalogue.Client
	pack.Log
}

func (l segments) key(n uint32) string { return l.source.Volume.Segment(l.Epoch, n) }

// again repeats a read whose answer was damaged: the object may be sound.
func retryCorrupt(read func() error) error {
	err := read()
	for tries := 1; tries < 3 && IsDamage(err); tries++ {
		err = read()
	}
	return err
}

// last finds the newest segment. It looks from the end, so that one that was lost does not pass for that.
func (l segments) last(ctx context.Context) (uint32, error) {
	for n := l.End - 1; n >= l.Stored; n-- {
		if _, err := l.source.Bucket.Head(ctx, l.key(n)); !errors.Is(err, bucket.ErrNotFound) {
			return n, err
		}
	}
	return l.Stored - 1, nil
}

func (l segments) summary(ctx context.Context, n uint32) (s pack.Summary, err error) {
	err = retryCorrupt(func() (err error) {
		head := make([]byte, pack.SegmentHead)
		if _, _, err = l.source.Bucket.Get(ctx, l.key(n), head, 0); err == nil {
			s, err = pack.OpenSummary(l.key(n), head, l.source.Keys)
		}
		return err
	})
	return s, err
}

// read visits the records of a segment; after damage, from the first one again.
func (l segments) read(ctx context.Context, n uint32, visit func([]*record.Record) error) error {
	return retryCorrupt(func() error {
		b, _, err := l.source.Bucket.GetAll(ctx, l.key(n), pack.MaxSegment)
		if err == nil {
			_, err = pack.ReadSegment(l.key(n), b, l.source.Keys, visit)
		}
		return err
	})
}

// reaching finds the first segment that reaches a moment, or one before it that is damaged; last+1: none.
func (l segments) firstReaching(ctx context.Context, t time.Time, last uint32) (uint32, error) {
	from, to := l.First, last+1
	for from < to {
		n := from + (to-from)/2
		switch s, err := l.summary(ctx, n); {
		case err == nil && s.Until.Before(t):
			from = n + 1
		case err == nil || IsDamage(err):
			to = n
		default:
			return 0, err
		}
	}
	return from, nil
}

// advise adds to the damage of a segment what can still be had.
func (l segments) withAdvice(ctx context.Context, n uint32, err error) error {
	if !IsDamage(err) {
		return err
	}
	for ; n > l.First; n-- {
		if s, errBefore := l.summary(ctx, n-1); errBefore == nil {
			return fmt.Errorf("%w; the readable log ends at %s: restore that point in time, or a snapshot with @N",
				err, FormatTime(s.Until))
		} else if !IsDamage(errBefore) {
			break
		}
	}
	return fmt.Errorf("%w; restore a snapshot with @N instead, which does not need the log", err)
}
