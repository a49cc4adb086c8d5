package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/progress"
	"github.com/remora-storage/remora/cmd/internal/snapshotcli"
	"github.com/remora-storage/remora/dev"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/provision"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/webhook/spec"
)

// restoreFlags are the flags of `remora restore`.
type restoreFlags struct {
	groupFlags
	to    string
	lazy  bool
	at    string
	hasAt bool // distinguishes an empty --at from an absent one

	abort, acceptDataLoss bool
}

func restoreCommand() *cobra.Command {
	var r restoreFlags
	cmd := &cobra.Command{
		Use:   "restore VOLUME[@N] --to NEW",
		Short: "Restore a snapshot or a point in time to a new volume",
		Long: `Restore a snapshot or a point in time from the bucket to a new volume in a dev directory.

Without @N, or with @latest, the newest state in the bucket is restored. If the volume's class
enables log shipping (spec.ship), that state is the end of the shipped log, and --at accepts any
point in time that "remora snapshot list" shows.

The new volume has one replica and its own key, and is complete when the command exits. To use it,
restart "remora dev" with a manifest whose pod has a volume of that name (<volume>-<pod>). An
existing volume is never changed.

With --lazy, the command exits once the metadata is restored. The volume then fetches content on
demand and in the background, and "remora dev" needs the same bucket until that is complete.

With --key, the dev directory need not know the old volume: the bucket and the key are enough.

If a restore fails or is interrupted, run the same command to resume it. Until then, "remora dev"
refuses to start a pod on that volume. --abort discards an unfinished restore.

If objects in the bucket are missing or corrupt, the command lists the affected files and byte
ranges and creates no volume. With --accept-data-loss it restores everything else: the lost ranges
read as zeros, the files get the suffix .remora-damaged, and the exit status is 3.`,
		Example: `  remora restore data-db-0@1 --to data-copy-0
  remora restore data-db-0 --at -10m --to data-copy-0
  remora restore data-db-0 --to data-db-0 --dir /tmp/other --key data-db-0.key --bucket https://HOST/BUCKET
  remora restore --abort --to data-copy-0`,
		Args: func(cmd *cobra.Command, args []string) error {
			if r.abort && len(args) == 0 {
				return nil
			}
			return oneSnapshot("data-db-0@1 --to data-copy-0")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			out := cmd.OutOrStdout()
			r.to = r.qualify(r.to)
			if r.abort {
				return r.runAbort(cmd.Context(), out)
			}
			r.hasAt = cmd.Flags().Changed("at")
			if err := r.run(cmd.Context(), out, cmd.ErrOrStderr(), r.qualify(args[0])); err != nil {
				return fmt.Errorf("restore %s: %w", args[0], err)
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&r.to, "to", "", "`NAME` of the new volume in the form <volume>-<pod>, such as data-copy-0")
	cmd.Flags().StringVar(&r.at, "at", "", snapshotcli.AtUsage)
	cmd.Flags().BoolVar(&r.lazy, "lazy", false, "restore only the metadata now, and fetch content once the volume is mounted")
	cmd.Flags().BoolVar(&r.abort, "abort", false, "discard the unfinished restore to the volume named by --to")
	cmd.Flags().BoolVar(&r.acceptDataLoss, "accept-data-loss", false,
		"create the volume even if objects are missing or corrupt; exit with status 3 if data is lost")
	r.flags(cmd, "dev directory `DIR` in which to create the new volume")
	r.namespaceFlag(cmd)
	return progress.Wrap(cmd, "restoring")
}

// run restores the snapshot that the argument from names, and prints the outcome.
func (r *restoreFlags) run(ctx context.Context, out, warnings io.Writer, from string) error {
	if r.lazy && r.acceptDataLoss {
		return errors.New("--accept-data-loss must read all content, and --lazy reads none; remove --lazy")
	}
	name, number, err := r.resolve(ctx, strings.TrimSuffix(from, "@"+spec.Latest))
	if err != nil {
		return err
	}
	if r.to == "" {
		return errors.New("--to is required: give the name of the new volume, for example --to data-copy-0")
	}
	if !volumeName.MatchString(r.to) {
		return fmt.Errorf("--to %q: want lower-case letters, digits and -, for example data-copy-0", r.to)
	}
	var resume string
	target, err := dev.NewRestoreTarget(ctx, r.dir, r.to,
		func(ctx context.Context, s *restore.Snapshot) (_ string, err error) {
			resume, err = r.resumeCommand(ctx, name, s)
			return resume, err
		})
	if err != nil {
		return err
	}
	cfg, err := r.config(ctx, name, number)
	if err != nil {
		return err
	}
	cfg.Destination = target
	cfg.OnUnpinned = func(err error) {
		fmt.Fprintf(warnings, "warning: the snapshot is not pinned; do not delete it during the restore: %v\n", err)
	}
	result, err := provision.Run(ctx, cfg)
	switch {
	case errors.As(err, new(*provision.UnfinishedError)):
		return r.unfinished(ctx, out, err, resume)
	case errors.Is(err, provision.ErrPinRequired):
		return fmt.Errorf("%w; make the bucket writable, or restore without --lazy", err)
	case err != nil:
		return err
	}
	return r.writeResult(out, name, target.Node(), result)
}

// config opens the source volume and translates the flags into a provision.Config.
func (r *restoreFlags) config(ctx context.Context, name string, number pack.Number) (provision.Config, error) {
	source, err := r.source(ctx, name)
	cfg := provision.Config{Source: source, Number: number, Name: r.to, AcceptDataLoss: r.acceptDataLoss}
	if err != nil {
		return cfg, err
	}
	if r.hasAt {
		if number != 0 {
			return cfg, fmt.Errorf("--at and @%d both select what to restore; use only one of them", number)
		}
		at, err := snapshotcli.ParsePointInTime(r.at, time.Now())
		if err != nil {
			return cfg, err
		}
		cfg.At = &at
	}
	if r.lazy {
		cfg.Lazy = &provision.Lazy{Bucket: r.url, Tenant: r.tenant}
		if source.Keys != nil {
			cfg.Lazy.Key, err = r.rawKey()
		}
	}
	return cfg, err
}

// writeResult reports a completed restore of the volume name to a replica on node.
func (r *restoreFlags) writeResult(out io.Writer, name, node string, result provision.Result) error {
	s := result.Snapshot
	content := mebibytes(s.Blocks * 4096)
	if r.lazy {
		content += " still in the bucket"
	}
	if s.Records > 0 || r.hasAt {
		content = "with its log up to " + restore.FormatTime(s.Time) + ", " + content
	}
	_, err := fmt.Fprintf(out, "%s: %s@%d, %s; a pod that uses it will run on %s\n", r.to, name, s.Number, content, node)
	if err == nil && result.Loss != nil {
		err = r.reportLoss(out, result.Loss)
	}
	return err
}
