package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/tiering/restore"
)

func bucketVerifyCommand() *cobra.Command {
	var from origin
	var output string
	cmd := &cobra.Command{
		Use:   "verify VOLUME[@N]",
		Short: "Read the snapshots of a volume, and find what is missing or damaged",
		Long: `Read the snapshots of a volume, or with @N one, and find what is missing or damaged.

Every block is downloaded once, decrypted, and compared with the checksum that the volume had. Nothing is
written, to the bucket or to a disk. The command fails if a snapshot is damaged.`,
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
	name, number, err := parseSnapshot(text)
	if err != nil {
		return err
	}
	source, err := o.source(ctx, name)
	if err != nil {
		return err
	}
	verdicts, err := restore.Verify(ctx, source, number)
	if err != nil {
		return err
	}
	if output == "json" {
		err = writeJSON(w, map[string]any{"snapshots": verdicts})
	} else {
		writeVerdicts(w, name, verdicts)
	}
	if slices.ContainsFunc(verdicts, func(v restore.Verdict) bool { return len(v.Damage) > 0 }) {
		return errors.New("there is damage; for a snapshot that builds on none of it: " +
			"remora snapshot create --full " + name)
	}
	return err
}

func writeVerdicts(w io.Writer, name string, verdicts []restore.Verdict) {
	for _, v := range verdicts {
		if len(v.Damage) == 0 {
			fmt.Fprintf(w, "%s@%d: ok\n", name, v.Number)
		}
		for _, what := range v.Damage {
			fmt.Fprintf(w, "%s@%d: DAMAGED: %s\n", name, v.Number, what)
		}
	}
}
