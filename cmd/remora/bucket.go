package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
)

func bucketCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bucket",
		Short: "Inspect and maintain the S3 bucket that stores snapshots",
		Args:  noArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(bucketLsCommand(), bucketVerifyCommand(), bucketRepairCommand(), bucketGCCommand(),
		bucketMountCommand(), bucketServeCommand())
	return cmd
}

func bucketGCCommand() *cobra.Command {
	var from sourceFlags
	var options catalogue.SweepOptions
	cmd := &cobra.Command{
		Use:   "gc VOLUME",
		Short: "Delete a volume's objects that no snapshot references",
		Long: `Delete a volume's objects that no snapshot has referenced for at least one day.

Every "remora snapshot create" also collects garbage. Without --now, it is safe to run this command
during uploads and restores. You can interrupt it at any time.

The one-day grace period protects readers that do not pin their snapshot: "remora bucket verify"
and restores that have read-only access to the bucket.`,
		Example: "  remora bucket gc data-db-0 --now --dry-run",
		Args:    oneName("volume", "data-db-0"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := from.sweep(cmd.Context(), cmd.OutOrStdout(), args[0], options); err != nil {
				return fmt.Errorf("collect garbage of %s: %w", args[0], err)
			}
			return nil
		},
	}
	from.flags(cmd, dirUsage)
	cmd.Flags().BoolVar(&options.Now, "now", false, "skip the one-day grace period")
	cmd.Flags().BoolVar(&options.DryRun, "dry-run", false, "report how much would be deleted, without changing anything")
	return cmd
}

func (o *sourceFlags) sweep(ctx context.Context, w io.Writer, text string, options catalogue.SweepOptions) error {
	name, number, err := parseSnapshot(text)
	if err != nil {
		return err
	}
	if number != 0 {
		return fmt.Errorf("want a volume without @N; to delete a snapshot: remora snapshot delete %s", text)
	}
	source, err := o.source(ctx, name)
	if err != nil {
		return err
	}
	s, err := source.Sweep(ctx, options)
	if err != nil {
		return err
	}
	if !options.DryRun {
		if err := finishDeletes(ctx, w, name, source); err != nil {
			return err
		}
	}
	verb, more := "removed", ""
	if options.DryRun {
		verb = "would remove"
	}
	if !s.Next.IsZero() {
		more = "; more can be removed at " + s.Next.Local().Format(time.DateTime) + ", or immediately with --now"
	}
	_, err = plain.Fprintf(w, "%s: %s %d objects, %s%s\n", name, verb, s.Objects, mebibytes(s.Bytes), more)
	o.noteHeldPacks(ctx, w, name)
	return err
}

// finishDeletes removes the catalog entries of snapshots that were deleted while the bucket was
// full.
func finishDeletes(ctx context.Context, w io.Writer, name string, source *catalogue.Client) error {
	removed, err := source.FinishDeletes(ctx)
	for _, n := range removed {
		plain.Fprintf(w, "%s@%d has no objects left, and is no longer listed\n", name, n)
	}
	if errors.Is(err, bucket.ErrNoRoom) {
		_, err = plain.Fprintf(w, "%s: the bucket is still full, so deleted snapshots stay listed; run this command "+
			"again when it accepts writes\n", name)
	}
	return err
}
