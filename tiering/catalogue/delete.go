package catalogue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/internal/retention"
	"github.com/remora-storage/remora/internal/shell"
	"github.com/remora-storage/remora/tiering/pack"
)

// ErrPinned means that a restore or a volume still needs the snapshot.
var ErrPinned = errors.New("the snapshot is in use")

// ErrInGroup is the ErrPinned of a snapshot that is a member of a snapshot group.
var ErrInGroup = fmt.Errorf("%w: it belongs to a snapshot group", ErrPinned)

// ErrUnfinished means that the snapshot's upload may still be running.
var ErrUnfinished = errors.New("the snapshot is still uploading, or its upload was interrupted")

// Delete removes a snapshot and keeps the objects that other snapshots need. An unfinished snapshot
// is removed only if abort is set, which makes its upload fail. Delete can return ErrNoSnapshot,
// ErrPinned, ErrUnfinished or ErrStillListed.
func (cl *Client) Delete(ctx context.Context, n pack.Number, abort bool) error {
	return cl.delete(ctx, n, deleteOptions{abort: abort})
}

// DeleteMember is like Delete for a member of a snapshot group. It ignores the group's own pin.
func (cl *Client) DeleteMember(ctx context.Context, n pack.Number, group string) error {
	return cl.delete(ctx, n, deleteOptions{ownPin: GroupPin + group})
}

// ForceDelete removes a snapshot even if it is pinned. Volumes that pinned it lose data.
func (cl *Client) ForceDelete(ctx context.Context, n pack.Number) error {
	return cl.delete(ctx, n, deleteOptions{abort: true, force: true})
}

type deleteOptions struct {
	abort, force bool
	ownPin       string // the ID of a pin that does not prevent the deletion
}

func (cl *Client) delete(ctx context.Context, n pack.Number, o deleteOptions) error {
	tried := false
	return cl.editToDelete(ctx, o.force, func(c *pack.Catalogue) error {
		s := c.Find(n)
		switch {
		case n == 0:
			return fmt.Errorf("%w: snapshot numbers start at 1", ErrNoSnapshot)
		case s == nil && tried:
			return errDone
		case s == nil:
			_, err := Stored(c, n)
			return err
		case s.Phase == pack.Uploading && !o.abort:
			return ErrUnfinished
		}
		if pins := cl.otherPins(s, o.ownPin); len(pins) > 0 && !o.force {
			return cl.InUse(c, pins[0])
		}
		// A snapshot that an outdated catalog does not list may share this snapshot's packs.
		if err := cl.checkUnused(ctx, c.Numbers+1); err != nil {
			return err
		}
		cl.removeWithLog(c, s)
		tried = true
		return nil
	})
}

// removeWithLog removes a snapshot and ends the chain of log segments that depends on it.
func (cl *Client) removeWithLog(c *pack.Catalogue, s *pack.Snapshot) {
	if s == c.Base() || len(c.Snapshots) == 1 {
		endChain(c)
	}
	if c.Site != nil && c.Site.Start.Number == s.Number {
		cl.clearStart(c)
	}
	cl.remove(c, s.Number)
}

// InUse returns an ErrPinned that explains the pin and how to release it.
func (cl *Client) InUse(c *pack.Catalogue, p pack.Pin) error {
	const gone = "if that volume no longer exists, add --force to remora snapshot delete (not available in kubectl remora)"
	switch {
	case p.ID == pack.LogPin:
		return fmt.Errorf("%w: the shipped log of %s builds on it, and it is deleted automatically after shipKeep; "+
			"to delete it now and lose point-in-time restores based on it, add --force", ErrPinned, p.For)
	case p.ID == pack.SitePin:
		return fmt.Errorf("%w: the next site of %s starts from it; promote a standby and run its pod; %s", ErrPinned, p.For, gone)
	case p.ID == RepairPin:
		// the form that CLI commands accept
		volume := strings.Replace(strings.TrimPrefix(c.Volume, "default/"), "/", ".", 1)
		return fmt.Errorf("%w: the catalogue was rebuilt, and volumes with cold data or a lazy restore have until "+
			"%s to pin it again; once each of them has run for two minutes, or if there are none, end the wait "+
			"with remora bucket repair %s --hold 0", ErrPinned, p.Until.Format(time.RFC3339), shell.Word(volume))
	case p.ID == GroupPin+p.For:
		return fmt.Errorf("%w; run remora snapshot group delete %s", ErrInGroup, shell.Word(p.For))
	case p.ID == RevertPin:
		return fmt.Errorf("%w: %s is being reverted to a point in time that builds on it; wait for the revert", ErrPinned, p.For)
	case p.Former:
		return fmt.Errorf("%w: a former site of %s reads from it; demote the volume there or, if that cluster is gone, "+
			"run kubectl remora standby forget (in dev mode, add --force)", ErrPinned, p.For)
	case p.Replica != "":
		return fmt.Errorf("%w: %s has cold data that exists only in this snapshot; take a newer snapshot and "+
			"retry in a minute; %s", ErrPinned, p.For, gone)
	case p.Until.Equal(pack.Forever):
		return fmt.Errorf("%w: %s still fetches content from it; run a pod on that volume and take a "+
			"snapshot of it or, if it does not evict, wait until remora status shows nothing in the bucket; %s",
			ErrPinned, p.For, gone)
	}
	return fmt.Errorf("%w: %s is being restored from it; retry when the restore has finished or, if the "+
		"restore was killed, in %v", ErrPinned, p.For, p.Until.Sub(cl.now()).Round(time.Second))
}

// Prune deletes the unpinned snapshots that are older than the newest keep snapshots. It neither
// counts nor deletes unfinished, automatic or scheduled snapshots. If keep is 0, it deletes
// nothing.
func (cl *Client) Prune(ctx context.Context, keep int) (deleted []pack.Number, err error) {
	if keep <= 0 {
		return nil, nil
	}
	err = cl.editToDelete(ctx, false, func(c *pack.Catalogue) error {
		deleted = nil
		uncounted := func(s pack.Snapshot) bool { return s.Phase != pack.Stored || s.Automatic || s.Schedule != "" }
		stored := slices.DeleteFunc(slices.Clone(c.Snapshots), uncounted)
		itself := func(s pack.Snapshot) []retention.Member { return []retention.Member{{Number: uint64(s.Number)}} }
		for _, s := range retention.Expired(stored, itself, retention.Each(keep)) {
			if len(s.PinsAt(cl.now())) == 0 {
				cl.remove(c, s.Number)
				deleted = append(deleted, s.Number)
			}
		}
		if deleted == nil {
			return errDone
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return deleted, nil
}
