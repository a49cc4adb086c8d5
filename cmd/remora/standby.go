package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/progress"
	"github.com/remora-storage/remora/internal/dev"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/site"
)

func standbyCommand() *cobra.Command {
	var flags sourceFlags
	var p site.Promotion
	promote := &cobra.Command{
		Use:   "promote VOLUME",
		Short: "Take a volume over from another dev directory that shares the bucket",
		Long: `Fence the dev directory that has a volume, and restore the volume's newest state here, with the same
ID and key. Its class needs spec.standby. Writes at the other site then fail, and those that it has not
shipped are lost. Start "remora dev" with the same manifests afterward. If the command fails, run it again.`,
		Example: "  remora standby promote data-db-0 --force --dir /tmp/second --key data-db-0.key --bucket https://HOST/BUCKET",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			err := promoteInDev(c.Context(), c.OutOrStdout(), &flags, &p, args[0])
			if errors.Is(err, catalogue.ErrNotReleased) {
				err = fmt.Errorf("%w; fix: add --force", err)
			}
			return err
		},
	}
	flags.flags(promote, "dev directory `DIR` that becomes the active site")
	promote.Flags().BoolVar(&p.Force, "force", false, "take over from a site that was not demoted, and lose its unshipped writes")
	c := &cobra.Command{Use: "standby", Short: "Move a volume between two dev directories, as after a disaster",
		Example: promote.Example, Args: cobra.NoArgs, RunE: func(c *cobra.Command, _ []string) error { return c.Help() }}
	c.AddCommand(progress.Wrap(promote, "promoting"))
	return c
}

func promoteInDev(ctx context.Context, out io.Writer, flags *sourceFlags, p *site.Promotion, name string) error {
	source, err := flags.source(ctx, name)
	if err != nil {
		return err
	} else if source.Writer.Token != "" { // the directory has the volume, so only a rebuilt catalog needs this
		if err = source.Reclaim(ctx); errors.Is(err, catalogue.ErrOtherSite) {
			err = fmt.Errorf("%w; fix: to take the volume back, promote it into a new --dir", err)
		}
		return err
	}
	var key []byte
	if source.Keys != nil {
		if key, err = flags.rawKey(); err != nil {
			return err
		}
	}
	s, err := dev.Promote(ctx, flags.dir, name, source, key, p)
	if err == nil {
		plain.Fprintf(out, "%s: promoted, with the writes up to %s\n", name, restore.FormatTime(s.Time))
	}
	return err
}
