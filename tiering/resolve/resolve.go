// Package resolve finds the snapshot or point in time in a tenant's bucket that a volume's "from"
// setting refers to. It never writes to the bucket.
//
// Several volumes may have had the same name, either one after another or concurrently in two
// clusters.
package resolve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/webhook/spec"
)

// ErrAmbiguous means that a reference to the newest state fits several volumes.
var ErrAmbiguous = errors.New("ambiguous volume name")

// From returns the initial state of the new volume with the given name. more lists the volumes that
// exist locally, which the inventory may not contain.
func From(ctx context.Context, c *inventory.Client, name string, from spec.From, more ...inventory.Volume,
) (*restore.Snapshot, error) {
	if from.Snapshot != "" {
		return stored(ctx, c, name, from, more)
	}
	name = cmp.Or(from.Volume, name)
	volumes, err := c.Namesakes(ctx, name, more...)
	if err != nil {
		return nil, err
	}
	histories := make([]history, len(volumes.Open))
	for i, v := range volumes.Open {
		histories[i].Namesake = v
		if histories[i].windows, err = restore.WindowsWithAbandoned(ctx, v.Source, v.Catalogue); err != nil {
			return nil, err
		}
	}
	if !from.Time.IsZero() {
		s, err := atTime(ctx, name, histories, from.Time)
		if errors.Is(err, restore.ErrTimeUnavailable) && volumes.Locked != nil {
			err = fmt.Errorf("%w. Another volume named %s may have it: %w", err, name, volumes.Locked)
		}
		return s, err
	}
	return latest(ctx, name, histories, volumes.Locked, more)
}

// latest returns the newest state of the one volume that a name denotes: the local volume of that name
// if it has a snapshot, or else the only volume that has had the name. It never chooses by time, because
// the bucket does not show whether a later volume has replaced an earlier one, or is a drill's copy.
// locked is as in inventory.Namesakes.
func latest(ctx context.Context, name string, histories []history, locked error, local []inventory.Volume,
) (*restore.Snapshot, error) {
	var choices []string
	for _, h := range slices.Backward(histories) {
		existsHere := slices.ContainsFunc(local, func(v inventory.Volume) bool { return v.ID == h.Source.Volume })
		if existsHere || len(histories) == 1 && locked == nil {
			return restore.Latest(ctx, h.Source)
		}
		choices = append(choices, fmt.Sprintf("%s@latest (data from %s to %s)", h.Source.Volume,
			restore.FormatTime(h.begin().Truncate(time.Second)), restore.FormatTime(h.end().Truncate(time.Second))))
	}
	err := fmt.Errorf("%w: several volumes were named %s, as after a drill or an earlier restore; specify a snapshot "+
		"group as @NAME, or one volume by its ID: %s", ErrAmbiguous, name, strings.Join(choices, ", or "))
	if locked != nil {
		err = fmt.Errorf("%w; or, if you mean another volume of that name: %w", err, locked)
	}
	return nil, err
}

func stored(ctx context.Context, c *inventory.Client, name string, from spec.From, more []inventory.Volume,
) (_ *restore.Snapshot, err error) {
	var source *catalogue.Client
	var n pack.Number
	if from.Volume == "" {
		source, n, err = c.FindGroup(ctx, name, from.Snapshot)
	} else {
		source, n, err = c.Find(ctx, from.Volume, from.Snapshot, more...)
	}
	if err != nil {
		return nil, err
	}
	return restore.Find(ctx, source, n)
}

// history is the catalog of one volume and its restorable intervals.
type history struct {
	inventory.Namesake
	windows []restore.Window
}

// begin returns the time of the volume's oldest state in the bucket.
func (h history) begin() time.Time {
	begin := h.end()
	for _, s := range h.Catalogue.Snapshots {
		if s.Phase == pack.Stored && s.Time.Before(begin) {
			begin = s.Time
		}
	}
	return begin
}

// end returns the time of the volume's newest state in the bucket. The newest snapshot may be days
// older than the shipped log.
func (h history) end() time.Time {
	end := h.Catalogue.Latest().Time
	for _, w := range h.windows {
		if w.Until.After(end) && !w.Abandoned {
			end = w.Until
		}
	}
	return end
}

func atTime(ctx context.Context, name string, histories []history, t time.Time) (*restore.Snapshot, error) {
	var found *restore.Snapshot
	var choices []string
	var windows []restore.Window
	for _, h := range histories {
		windows = append(windows, h.windows...)
		if s, err := restore.AtOrAbandoned(ctx, h.Source, t); err == nil {
			found = s
			choices = append(choices, fmt.Sprintf("%s@%s (its log ends at %s)", s.Volume(), restore.FormatTime(t),
				restore.FormatTime(h.end().Truncate(time.Second))))
		} else if !errors.Is(err, restore.ErrTimeUnavailable) {
			return nil, err
		}
	}
	switch len(choices) {
	case 0:
		return nil, restore.TimeUnavailable(windows, t)
	case 1:
		return found, nil
	}
	return nil, fmt.Errorf("%d volumes were named %s at that time; specify %s",
		len(choices), name, strings.Join(choices, ", or "))
}
