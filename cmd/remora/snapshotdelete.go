package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/progress"
	"github.com/remora-storage/remora/cmd/internal/snapshotcli"
	"github.com/remora-storage/remora/internal/dev"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/internal/shell"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

func snapshotDeleteCommand() *cobra.Command {
	var from groupFlags
	var abort, force bool
	help := snapshotcli.Help{
		Long: `Delete a snapshot from the bucket. This cannot be undone. To delete a snapshot that is still waiting
for upload, give its name instead of N. NAME alone deletes a snapshot group with all of its members.

All other snapshots remain complete. A snapshot that a volume still depends on cannot be deleted.
Objects that only the deleted snapshot referenced are kept for one day, and are then removed by the
next "remora snapshot create" or "remora bucket gc". They are removed immediately if the bucket is
over its quota, or if deleting a group leaves the volume without snapshots.`,
		Example: "  remora snapshot delete data-db-0@1\n  remora snapshot delete monday",
	}
	cmd := snapshotcli.DeleteCommand(help, func(cmd *cobra.Command, snapshot string) error {
		switch g, err := from.findGroup(cmd.Context(), snapshot); {
		case err != nil:
			return fmt.Errorf("delete %s: %w", snapshot, err)
		case g != nil && (abort || force):
			return fmt.Errorf("%s is a snapshot group, but --abort and --force apply only to VOLUME@NAME and "+
				"VOLUME@N; remove the flag", g.Name)
		case g != nil:
			return from.deleteGroup(cmd, g.Name)
		}
		text := from.qualify(snapshot)
		if err := from.delete(cmd.Context(), text, abort, force); errors.Is(err, catalogue.ErrStillListed) {
			warnStillListed(cmd, err)
		} else if err != nil {
			return fmt.Errorf("delete %s: %w", snapshot, err)
		}
		_, err := plain.Fprintf(cmd.OutOrStdout(), "%s is deleted\n", snapshot)
		volume, _, _ := strings.Cut(text, "@")
		from.noteHeldPacks(cmd.Context(), cmd.ErrOrStderr(), volume)
		return err
	})
	from.flags(cmd, dirUsage)
	from.namespaceFlag(cmd)
	cmd.Flags().BoolVar(&abort, "abort", false, "delete an unfinished snapshot; an upload that is still running will fail")
	cmd.Flags().BoolVar(&force, "force", false,
		"delete a snapshot pinned by a volume that no longer exists; if that volume runs elsewhere, it LOSES data")
	return progress.Wrap(cmd, "deleting")
}

func warnStillListed(cmd *cobra.Command, err error) {
	cmd.PrintErrf("warning: %v; raise the quota or, if the bucket has no versioning, delete more snapshots, then repeat this command\n", err)
}

func (o *sourceFlags) delete(ctx context.Context, text string, abort, force bool) error {
	if volume, name, _ := strings.Cut(text, "@"); o.isWaiting(ctx, volume, name) {
		if err := (dev.Snapshots{Dir: o.dir, Volume: volume}).Cancel(ctx, name); err != nil || !abort {
			return err
		}
		if err := o.abortUpload(ctx, volume, name); err != nil {
			return fmt.Errorf("the waiting snapshot is deleted, but remora snapshot list may still show its "+
				"unfinished upload: %w", err)
		}
		return nil
	}
	name, number, err := o.resolve(ctx, text)
	if err != nil {
		return err
	}
	if number == 0 {
		return fmt.Errorf("specify a snapshot, such as %s@1; remora snapshot list %[1]s shows them", name)
	}
	source, err := o.source(ctx, name)
	if err != nil {
		return err
	}
	if force {
		return o.forceDelete(ctx, source, number)
	}
	if err = source.Delete(ctx, number, abort); errors.Is(err, catalogue.ErrUnfinished) {
		return fmt.Errorf("%w; the next snapshot create resumes the upload. To discard it, add --abort", err)
	}
	return err
}

// abortUpload deletes the unfinished upload of the named snapshot, if there is one.
func (o *sourceFlags) abortUpload(ctx context.Context, volume, name string) error {
	source, err := o.source(ctx, volume)
	if err != nil {
		return err
	}
	c, err := source.Catalogue(ctx)
	if errors.Is(err, catalogue.ErrNoSnapshot) {
		return nil
	} else if err != nil {
		return err
	}
	for _, s := range c.Snapshots {
		if s.Phase == pack.Uploading && s.Name == name {
			return source.Delete(ctx, s.Number, true)
		}
	}
	return nil
}

// noteHeldPacks reports an unfinished upload that keeps packs from being freed. It is only a hint,
// so it writes nothing if the bucket fails.
func (o *sourceFlags) noteHeldPacks(ctx context.Context, w io.Writer, volume string) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	source, err := o.source(ctx, volume)
	if err != nil {
		return
	}
	// Less than 1 MiB of packs does not justify discarding a snapshot.
	s, err := source.UnfinishedHolder(ctx, 1<<20)
	if err != nil || s == nil {
		return
	}
	id := s.Number.String()
	// Refer to a waiting snapshot by name, because each upload attempt gets a new number.
	if o.isWaiting(ctx, volume, s.Name) {
		id = shell.Word(s.Name)
	}
	plain.Fprintf(w, "note: the unfinished upload %s@%s holds packs that no stored snapshot needs. If it cannot finish, "+
		"discard that snapshot and free them with `remora snapshot delete %[1]s@%[2]s --abort`, then "+
		"`remora bucket gc %[1]s --now`\n", volume, id)
}

// forceDelete deletes a snapshot despite its pins, unless a volume in the dev directory may still
// depend on the snapshot.
func (o *sourceFlags) forceDelete(ctx context.Context, source *catalogue.Client, n pack.Number) error {
	c, err := source.Catalogue(ctx)
	if err != nil {
		return err
	}
	for _, p := range cmp.Or(c.Find(n), &pack.Snapshot{}).Pins {
		known, err := dev.Lookup(ctx, o.dir, displayName(p.For))
		if err != nil {
			return err
		}
		// A lazy restore leaves its pin behind if the replica that it created is removed before it ends.
		restores := known.UID != "" && pack.IsOriginPin(p.ID, pack.Volume(known.UID)) && !dev.AllOnDisk(ctx, o.dir, displayName(p.For))
		// Until the repair pin ends, the pins of the volume's own replicas may still be missing.
		if p.ID == catalogue.RepairPin && p.Until.After(time.Now()) {
			return fmt.Errorf("--force: %w", source.InUse(c, p))
		}
		if restores || p.Replica != "" && known.UID == string(source.Volume) {
			return fmt.Errorf("--force: volume %s is still in %s, and would lose content; without --force, the "+
				"command explains how to free the snapshot", displayName(p.For), o.dir)
		}
	}
	return source.ForceDelete(ctx, n)
}
