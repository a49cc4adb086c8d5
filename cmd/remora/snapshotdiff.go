package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/tiering/browse"
)

// browseMemory is the cache size for snapshot metadata. It is enough for about a million files.
const browseMemory = 512 << 20

func snapshotDiffCommand() *cobra.Command {
	var from sourceFlags
	var output string
	cmd := &cobra.Command{
		Use:   "diff VOLUME@A VOLUME@B",
		Short: "List the files that differ between two snapshots",
		Long: `List the files that differ between two snapshots of a volume. Identify each snapshot by number or name.

  +  added      M  modified or replaced
  -  removed    U  only mode, owner, extended attributes or modification time changed

No file content is downloaded. A renamed file appears as one removal and one addition. With -o json,
each line is a JSON object.`,
		Example: "  remora snapshot diff data-db-0@1 data-db-0@2",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 2 {
				return fmt.Errorf("diff needs two snapshots: %s data-db-0@1 data-db-0@2", cmd.CommandPath())
			}
			return checkOutput(output)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			out := bufio.NewWriter(cmd.OutOrStdout())
			err := from.diff(cmd.Context(), args[0], args[1], func(c browse.Change) error {
				if output == "json" {
					return json.NewEncoder(out).Encode(c)
				}
				_, err := fmt.Fprintln(out, changeLine(c))
				return err
			})
			if err != nil {
				err = fmt.Errorf("diff of %s and %s: %w", args[0], args[1], err)
			}
			return errors.Join(err, out.Flush())
		},
	}
	from.flags(cmd, dirUsage)
	cmd.Flags().StringVarP(&output, "output", "o", "text", outputUsage)
	return cmd
}

func changeLine(c browse.Change) string {
	if quoted := strconv.Quote(c.Path); quoted != `"`+c.Path+`"` {
		c.Path = quoted
	}
	marks := map[browse.Kind]string{browse.Added: "+", browse.Removed: "-", browse.Modified: "M", browse.Metadata: "U"}
	return marks[c.Kind] + " " + c.Path
}

func (o *sourceFlags) diff(ctx context.Context, older, newer string, report func(browse.Change) error) error {
	volume, older, _ := strings.Cut(older, "@")
	other, newer, _ := strings.Cut(newer, "@")
	if volume != other || older == "" || newer == "" {
		return fmt.Errorf("want two snapshots of one volume, as in %s@1 %[1]s@2", volume)
	}
	b, err := o.browser(ctx, volume)
	if err != nil {
		return err
	}
	with := func(name string, read func(cachefs.Image) error) error {
		s, err := b.Find(ctx, name)
		if err != nil {
			return err
		}
		return b.Read(ctx, s, read)
	}
	return with(older, func(from cachefs.Image) error {
		return with(newer, func(to cachefs.Image) error { return browse.Diff(ctx, from, to, report) })
	})
}

func (o *sourceFlags) browser(ctx context.Context, volume string) (*browse.Browser, error) {
	if _, _, err := parseSnapshot(volume); err != nil {
		return nil, err
	}
	source, err := o.source(ctx, volume)
	return browse.New(browse.Config{Catalogue: source, PageBytes: browseMemory}), err
}
