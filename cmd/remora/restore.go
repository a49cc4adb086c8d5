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
	"github.com/remora-storage/remora/internal/dev"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/provision"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/webhook/spec"
)

// restoreFlags are the flags of `remora restore`.
type restoreFlags struct {
	groupFlags
	to   string
	lazy bool
	at   *time.Time // nil without --at

	abort, acceptDataLoss bool
}

func restoreCommand() *cobra.Command {
	var r restoreFlags
	help := snapshotcli.Help{
		Long: `Restore a snapshot or a point in time from the bucket to a new volume in a dev directory.

Without @N, or with @latest, the newest state in the bucket is restored. If the volume's class
enables log shipping (spec.ship), that state is the end of the shipped log, and --at accepts any
point in time that "remora snapshot list" shows.

The new volume has one replica and, if it is encrypted, its own key. It is complete when the command
exits. To use it, restart "remora dev" with a manifest whose pod has a volume of that name
(<volume>-<pod>). An existing volume is never changed.

With --lazy, the command exits once the metadata is restored. The volume then fetches content on
demand and in the background, and "remora dev" needs the same bucket until that is complete.

With --key, the dev directory need not know the old volume: the bucket and the key are enough.

If a restore fails or is interrupted, run the same command to resume it. Until then, "remora dev"
refuses to start a pod on that volume. --abort discards an unfinished restore.

If objects in the bucket are missing or corrupt, the command lists the affected files and byte
ranges and creates no volume. With --accept-data-loss it restores everything else: the lost ranges
read as zeros, and the exit status is 3. The affected files get the suffix .remora-damaged, except
in a block-backed volume, where nothing marks them.`,
		Example: `  remora restore data-db-0@1 --to data-copy-0
  remora restore data-db-0 --at -10m --to data-copy-0
  remora restore data-db-0 --to data-db-0 --dir /tmp/other --key data-db-0.key --bucket https://HOST/BUCKET
  remora restore --abort --to data-copy-0`,
	}
	cmd := snapshotcli.RestoreCommand(help, func(cmd *cobra.Command, request snapshotcli.RestoreRequest) error {
		out := cmd.OutOrStdout()
		if r.to, r.at = r.qualify(request.To), request.At; r.abort {
			return r.runAbort(cmd.Context(), out)
		}
		if err := r.run(cmd.Context(), out, cmd.ErrOrStderr(), r.qualify(request.From)); err != nil {
			return fmt.Errorf("restore %s: %w", request.From, err)
		}
		return nil
	})
	oneSnapshot := cmd.Args
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if r.abort && len(args) == 0 {
			return nil
		}
		return oneSnapshot(cmd, args)
	}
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
	target, err := dev.NewRestoreTarget(ctx, r.dir, r.to)
	if err != nil {
		return err
	}
	s, err := r.find(ctx, name, number)
	if err != nil {
		return err
	}
	resume, err := r.resumeCommand(ctx, name, s)
	if err != nil {
		return err
	}
	var loss *restore.DataLossError
	backup := r.backup(s, warnings)
	if r.acceptDataLoss {
		backup.OnDataLoss = func(lost *restore.DataLossError) { loss = lost }
	}
	target.SetSource(s, resume)
	if err = provision.Run(ctx, backup, target); errors.As(err, new(*provision.UnfinishedError)) {
		return r.unfinished(ctx, out, err, resume)
	} else if err != nil {
		return err
	}
	if err = r.writeResult(out, name, target.Node(), s); err == nil && loss != nil {
		err = r.reportLoss(out, loss)
	}
	return err
}

// find returns the state of a volume that the flags select.
func (r *restoreFlags) find(ctx context.Context, name string, number pack.Number) (*restore.Snapshot, error) {
	source, err := r.source(ctx, name)
	switch {
	case err != nil:
		return nil, err
	case number != 0:
		return restore.Find(ctx, source, number)
	case r.at == nil:
		return restore.Latest(ctx, source)
	}
	return restore.AtOrAbandoned(ctx, source, *r.at)
}

// backup returns the source of the restore of s.
func (r *restoreFlags) backup(s *restore.Snapshot, warnings io.Writer) *provision.Backup {
	b := &provision.Backup{Snapshot: s, Name: r.to, OnUnpinned: func(err error) error {
		if r.lazy {
			return fmt.Errorf("a lazy restore must pin the snapshot: %w; make the bucket writable, or restore without --lazy", err)
		}
		plain.Fprintf(warnings, "warning: the snapshot is not pinned; do not delete it during the restore: %v\n", err)
		return nil
	}}
	if r.lazy {
		b.Lazy = func(context.Context) (lazy *provision.Lazy, err error) {
			if lazy = (&provision.Lazy{Bucket: r.url, Tenant: r.tenant}); s.Source().Keys != nil {
				lazy.Key, err = r.rawKey()
			}
			return lazy, err
		}
	}
	return b
}

// writeResult reports a completed restore of the volume name to a replica on node.
func (r *restoreFlags) writeResult(out io.Writer, name, node string, s *restore.Snapshot) error {
	content := mebibytes(s.Blocks * 4096)
	if r.lazy {
		content += " still in the bucket"
	}
	if s.Records > 0 || r.at != nil {
		content = "with its log up to " + restore.FormatTime(s.Time) + ", " + content
	}
	_, err := plain.Fprintf(out, "%s: %s@%d, %s; a pod that uses it will run on %s\n", r.to, name, s.Number, content, node)
	return err
}
