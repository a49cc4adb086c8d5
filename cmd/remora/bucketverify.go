package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/progress"
	"github.com/remora-storage/remora/internal/dev"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucketrepair"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

func bucketVerifyCommand() *cobra.Command {
	var from sourceFlags
	var output string
	cmd := &cobra.Command{
		Use:   "verify VOLUME[@N]",
		Short: "Check a volume's snapshots for missing or corrupt data",
		Long: `Check all snapshots of a volume, or only snapshot N, for missing or corrupt data.

Every block of the snapshots and of the shipped log is downloaded once, decrypted, and compared with
the checksum that it had in the volume. Nothing is written to the bucket or to disk. The command
fails if a snapshot is corrupt.

Without @N, the command also checks the catalog, the inventory and the wrapped keys, which
"remora bucket repair" can rebuild. If the volume is mounted in dev mode, its sidecar checks the
volume's cold data and lists the files whose content is missing from the bucket. In a cluster,
"kubectl remora verify --cold" does that.`,
		Example: `  remora bucket verify data-db-0
  remora bucket verify data-db-0@3 --key data-db-0.key --bucket https://HOST/BUCKET`,
		Args: oneName("volume", "data-db-0"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkOutput(output); err != nil {
				return err
			}
			if err := from.verify(cmd.Context(), cmd.OutOrStdout(), args[0], output); err != nil {
				return fmt.Errorf("verify %s: %w", args[0], err)
			}
			return nil
		},
	}
	from.flags(cmd, dirUsage)
	cmd.Flags().StringVarP(&output, "output", "o", "text", outputUsage)
	return progress.Wrap(cmd, "verifying")
}

func (o *sourceFlags) verify(ctx context.Context, w io.Writer, text, output string) error {
	name, number, err := o.resolve(ctx, text)
	if err != nil {
		return err
	}
	source, err := o.source(ctx, name)
	if err != nil {
		return err
	}
	var r verifyReport
	var errNone error
	if r.Snapshots, errNone = restore.Verify(ctx, source, number); errNone != nil &&
		(number != 0 || !errors.Is(errNone, catalogue.ErrNoSnapshot)) {
		return errNone
	}
	if r.inDevDir = o.isInDir(ctx, name, source); number == 0 {
		r.Derived, err = o.checkDerived(ctx, name, source)
		if err == nil && r.inDevDir {
			r.Cold, err = dev.VerifyCold(ctx, o.dir, name, len(r.corruptSnapshots()) > 0)
		}
	}
	switch {
	case err != nil:
		return err
	case errNone != nil && r.Cold == nil && len(r.Derived) == 0:
		// The catalog is readable, so the bucket URL is correct.
		if _, err := source.Catalogue(ctx); err == nil {
			return fmt.Errorf("%w: the volume's catalogue lists no stored snapshot; create one with "+
				"remora snapshot create %s", catalogue.ErrNoSnapshot, name)
		}
		return o.withURLHint(errNone)
	case output == "json":
		r.Snapshots = append([]restore.Verdict{}, r.Snapshots...)
		err = writeJSON(w, r)
	default:
		writeVerdicts(w, name, r.Snapshots)
		writeDerived(w, name, r.Derived)
		writeCold(w, name, r.Cold)
	}
	c, errCatalogue := source.Catalogue(ctx)
	// Without the catalog, the advice omits the commands that delete snapshots.
	if errCatalogue != nil {
		c = &pack.Catalogue{}
	}
	return cmp.Or(r.advice(name, o.url, c), err)
}

// checkDerived returns the problems that `remora bucket repair` would fix.
func (o *sourceFlags) checkDerived(ctx context.Context, name string, source *catalogue.Client,
) ([]bucketrepair.Finding, error) {
	cfg, err := o.repairConfig(ctx, name, source)
	if err != nil {
		return nil, err
	}
	cfg.DryRun = true
	findings, err := bucketrepair.Run(ctx, cfg)
	// Check again, because the first run may have seen a snapshot group between two of its writes.
	if len(findings) > 0 {
		findings, err = bucketrepair.Run(ctx, cfg)
	}
	switch {
	case errors.Is(err, catalogue.ErrNoSnapshot):
		return nil, nil
	// The credentials may be limited to reading this volume.
	case errors.Is(err, bucket.ErrDenied):
		return append(findings, bucketrepair.Finding{Object: source.Volume.Prefix(), Harmless: true,
			Problem: "derived objects were not checked: " + err.Error()}), nil
	}
	return findings, err
}

func writeDerived(w io.Writer, name string, findings []bucketrepair.Finding) {
	for _, f := range findings {
		level := "DAMAGED"
		if f.Harmless {
			level = "warning"
		}
		plain.Fprintf(w, "%s: %s: %s: %s\n", name, level, f.Object, f.Problem)
	}
}

// isInDir reports whether source belongs to the volume that currently has this name in the dev
// directory.
func (o *sourceFlags) isInDir(ctx context.Context, name string, source *catalogue.Client) bool {
	known, err := dev.Lookup(ctx, o.dir, name)
	return err == nil && known.UID == string(source.Volume)
}

func writeCold(w io.Writer, name string, v *dev.ColdVerdict) {
	switch {
	case v == nil:
	case len(v.Lost) == 0:
		plain.Fprintf(w, "%s, %s of cold data: ok\n", name, mebibytes(v.Bytes))
	default:
		level := "DAMAGED"
		if v.Elsewhere {
			level = "NOT IN THIS BUCKET"
		}
		plain.Fprintf(w, "%s, cold data: %s: %s\n", name, level, v.Damage)
		for _, path := range v.Lost {
			plain.Fprintf(w, "%s: content of %q is missing from the bucket\n", name, path)
		}
	}
}

func writeVerdicts(w io.Writer, name string, verdicts []restore.Verdict) {
	for _, v := range verdicts {
		if len(v.Damage) == 0 {
			plain.Fprintf(w, "%s@%d: ok\n", name, v.Number)
		}
		if v.Log != nil {
			plain.Fprintf(w, "%s@%d, the log after it, %s to %s: ok\n", name, v.Number,
				restore.FormatTime(v.Log.From), restore.FormatTime(v.Log.Until))
		}
		for _, what := range v.Warnings {
			plain.Fprintf(w, "%s@%d: warning: %s; the snapshot does not depend on this data\n", name, v.Number, what)
		}
		for _, what := range v.Damage {
			plain.Fprintf(w, "%s@%d: DAMAGED: %s\n", name, v.Number, what)
		}
	}
}
