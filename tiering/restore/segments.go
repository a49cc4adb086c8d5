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

// segments reads the shipped log of one base snapshot.
type segments struct {
	source *catalogue.Client
	pack.Log
}

func (l segments) key(n uint32) string { return l.source.Volume.Segment(l.Epoch, n) }

// retryCorrupt retries a read that returned corrupt data, because the stored object may be intact.
func retryCorrupt(read func() error) error {
	err := read()
	for tries := 1; tries < 3 && IsDamage(err); tries++ {
		err = read()
	}
	return err
}

// last returns the number of the newest segment. It searches backward from the end of the
// reservation, so that a lost segment is not mistaken for the end of the log.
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
		s, err = l.summaryOnce(ctx, n)
		return err
	})
	return s, err
}

func (l segments) summaryOnce(ctx context.Context, n uint32) (s pack.Summary, err error) {
	head := make([]byte, pack.SegmentHead)
	if _, _, err = l.source.Bucket.Get(ctx, l.key(n), head, 0); err == nil {
		s, err = pack.OpenSummary(l.key(n), head, l.source.Keys)
	}
	if err == nil && !l.Until.IsZero() && n == l.End-1 {
		s.Last, s.Until = l.Last, l.Until
	}
	return s, err
}

// continuedBy reports whether the log of the next base follows without a gap.
func (l segments) continuedBy(next *pack.Snapshot) bool {
	return next.Log.Epoch == l.Epoch && next.Log.First < l.End
}

// read calls visit with the records of segment n. After a corrupt download, it starts again from
// the segment's first record.
func (l segments) read(ctx context.Context, n uint32, visit func([]*record.Record) error) error {
	return retryCorrupt(func() error {
		b, _, err := l.source.Bucket.GetAll(ctx, l.key(n), pack.MaxSegment)
		if err == nil {
			_, err = pack.ReadSegment(l.key(n), b, l.source.Keys, visit)
		}
		return err
	})
}

// firstReaching returns the first segment that extends to time t, or an earlier corrupt segment. It
// returns last+1 if there is none.
func (l segments) firstReaching(ctx context.Context, t time.Time, last uint32) (uint32, error) {
	return l.firstAfter(ctx, last, func(s pack.Summary) bool { return s.Until.Before(t) })
}

// firstAfter is like firstReaching, for the first segment that is not early.
func (l segments) firstAfter(ctx context.Context, last uint32, early func(pack.Summary) bool) (uint32, error) {
	from, to := l.First, last+1
	for from < to {
		n := from + (to-from)/2
		switch s, err := l.summary(ctx, n); {
		case err == nil && early(s):
			from = n + 1
		case err == nil || IsDamage(err):
			to = n
		default:
			return 0, err
		}
	}
	return from, nil
}

// withAdvice extends the error of a missing or corrupt segment with what can still be restored.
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
