package main

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/tiering/browse"
)

func bucketMountCommand() *cobra.Command {
	var from sourceFlags
	cmd := &cobra.Command{
		Use:   "mount VOLUME DIRECTORY",
		Short: "Mount the snapshots of a volume as read-only directories",
		Long: `Mount the snapshots of a volume as read-only directories in DIRECTORY, which must be empty.
The mount lasts until you press Ctrl-C or unmount it.

The command needs only the bucket and the volume's key. It downloads data on demand, uses no disk
space and writes nothing to the bucket. Only the user who runs it can access the mount, and that
user can read every file. Mounting requires root or fusermount3.`,
		Example: "  remora bucket mount data-db-0 /mnt --key data-db-0.key --bucket https://HOST/BUCKET",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 2 || strings.Contains(args[0], "@") {
				return fmt.Errorf("mount needs a volume without @N, and a directory: %s data-db-0 /mnt", cmd.CommandPath())
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := from.mount(cmd, args[0], args[1]); err != nil {
				return fmt.Errorf("mount the snapshots of %s on %s: %w", args[0], args[1], err)
			}
			return nil
		},
	}
	from.flags(cmd, dirUsage)
	return cmd
}

func (o *sourceFlags) mount(cmd *cobra.Command, volume, dir string) error {
	if entries, err := os.ReadDir(dir); err != nil {
		return fmt.Errorf("want an empty directory: %w", err)
	} else if len(entries) > 0 {
		return fmt.Errorf("want an empty directory: the mount would hide %q", entries[0].Name())
	}
	b, err := o.browser(cmd.Context(), volume)
	if err != nil {
		return err
	}
	if all, err := b.List(cmd.Context()); err != nil {
		return err
	} else if len(all) == 0 {
		return errors.New("the bucket has no snapshots of this volume; run remora bucket ls to see which volumes it has")
	}
	// Unmount on SIGHUP, so that closing the terminal does not leave a stale mount.
	ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGHUP)
	defer stop()
	return browse.NewFS(b, slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))).Mount(ctx, dir, func() {
		plain.Fprintf(cmd.OutOrStdout(), "The snapshots of %s are in %s. Press Ctrl-C to unmount.\n", volume, dir)
	})
}
