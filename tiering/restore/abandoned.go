package restore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// AtOrAbandoned is like At, but also finds the times that a promotion has abandoned. Only a new volume
// may start from those, because the volume itself has continued with another history.
func AtOrAbandoned(ctx context.Context, source *catalogue.Client, t time.Time) (*Snapshot, error) {
	c, err := source.Catalogue(ctx)
	if err != nil {
		return nil, err
	}
	for _, history := range []*pack.Catalogue{c, c.Abandoned()} {
		if s, err := findTime(ctx, source, history, t); !errors.Is(err, ErrTimeUnavailable) {
			return s, err
		}
	}
	windows, err := WindowsWithAbandoned(ctx, source, c)
	if err != nil {
		return nil, err
	}
	return nil, TimeUnavailable(windows, t)
}

// WindowsWithAbandoned is like Windows, for AtOrAbandoned.
func WindowsWithAbandoned(ctx context.Context, source *catalogue.Client, c *pack.Catalogue) ([]Window, error) {
	kept, err := Windows(ctx, source, c)
	if err != nil {
		return nil, err
	}
	abandoned, err := Windows(ctx, source, c.Abandoned())
	all := slices.Clone(kept)
	for _, w := range abandoned {
		for _, k := range kept {
			if !k.From.After(w.From) && !k.Until.Before(w.From) {
				w.From = k.Until.Add(time.Nanosecond)
			}
		}
		if w.Abandoned = true; !w.From.After(w.Until) {
			all = append(all, w)
		}
	}
	slices.SortStableFunc(all, func(a, b Window) int { return a.From.Compare(b.From) })
	return all, err
}
