package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/dev"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/restore"
)

func bucketVerifyCommand() *cobra.Command {
	var from origin
	var output string
	cmd := &cobra.Command{
		Use:   "verify VOLUME[@N]",
		Short: "Read the snapshots of a volume, and find what is missing or damaged",
		Long: `Read the snapshots of a volume, or with @N one, and find what is missing or damaged.

Every block is downloaded once, decrypted, and compared with the checksum that the volume had; so is the shipped
log. Nothing is written, to the bucket or to a disk. The command fails if a snapshot is damaged.

Without @N, the sidecar of a mounted volume also looks for all that it has only in the bucket, and names
the files that are lost.`,
		Example: `  remora bucket verify data-db-0
  remora bucket verify data-db-0@3 --key data-db-0.key --bucket https://HOST/BUCKET`,
		Args: one("volume", "data-db-0"),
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
	return cmd
}

func (o *origin) verify(ctx context.Context, w io.Writer, text, output string) error {
	name, number, err := o.resolve(ctx, text)
	if err != nil {
		return err
	}
	source, err := o.source(ctx, name)
	if err != nil {
		return err
	}
	verdicts, errNone := restore.Verify(ctx, source, number)
	if errNone != nil && !errors.Is(errNone, catalogue.ErrNoSnapshot) {
		return errNone
	}
	damaged := slices.ContainsFunc(verdicts, func(v restore.Verdict) bool { return len(v.Damage) > 0 })
	var cold *dev.ColdVerdict
	if number == 0 && o.isInDir(ctx, name, source) {
		cold, err = dev.VerifyCold(ctx, o.dir, name, damaged)
	}
	switch {
	case err != nil || cold == nil && errNone != nil:
		return cmp.Or(err, errNone)
	case output == "json":
		err = writeJSON(w, map[string]any{"snapshots": append([]restore.Verdict{}, verdicts...), "cold": cold})
	default:
		writeVerdicts(w, name, verdicts)
		writeCold(w, name, cold)
	}
	const mend = "remora snapshot create --full "
	if cold != nil && len(cold.Lost) > 0 {
		return errors.New("there is damage; delete or overwrite the files that cannot be read, then: " + mend + name)
	} else if damaged {
		return errors.New("there is damage; for a snapshot that builds on none of it: " + mend + name)
	}
	return err
}

// isInDir tells that the snapshots are of the volume that has the name now.
func (o *origin) isInDir(ctx context.Context, name string, source *catalogue.Client) bool {
	known, err := dev.Lookup(ctx, o.dir, name)
	return err == nil && known.UID == string(source.Volume)
}

func writeCold(w io.Writer, name string, v *dev.ColdVerdict) {
	switch {
	case v == nil:
	case len(v.Lost) == 0:
		fmt.Fprintf(w, "%s, %s of cold data: ok\n", name, mebibytes(v.Bytes))
	default:
		fmt.Fprintf(w, "%s, cold data: DAMAGED: %s\n", name, v.Damage)
		for _, path := range v.Lost {
			fmt.Fprintf(w, "%s: the bucket lacks content of %q\n", name, path)
		}
	}
}

func writeVerdicts(w io.Writer, name string, verdicts []restore.Verdict) {
	for _, v := range verdicts {
		if len(v.Damage) == 0 {
			fmt.Fprintf(w, "%s@%d: ok\n", name, v.Number)
		}
		if v.Log != nil {
			fmt.Fprintf(w, "%s@%d, the log behind it, %s to %s: ok\n", name, v.Number,
				restore.FormatTime(v.Log.From), restore.FormatTime(v.Log.Until))
		}
		for _, what := range v.Damage {
			fmt.Fprintf(w, "%s@%d: DAMAGED: %s\n", name, v.Number, what)
		}
	}
}
