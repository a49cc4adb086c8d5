package snapshotcli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/tiering/change"
)

// DiffCommand returns the command diff without RunE, which must call RunDiff. program is the command
// prefix to show in examples, such as "kubectl remora".
func DiffCommand(program string) *cobra.Command {
	var output string
	cmd := &cobra.Command{
		Use:   "diff VOLUME@A VOLUME@B",
		Short: "List the files that differ between two snapshots",
		Long: `List the files that differ between two snapshots of a volume. Identify each snapshot by number or name.

  +  added      M  modified or replaced
  -  removed    U  only mode, owner, extended attributes or modification time changed

No file content is downloaded. A renamed file appears as one removal and one addition. A block-backed
volume appears as one disk image. With -o json, each line is a JSON object.`,
		Example: "  " + program + " snapshot diff data-db-0@1 data-db-0@2",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 2 {
				return fmt.Errorf("diff needs two snapshots: %s data-db-0@1 data-db-0@2", cmd.CommandPath())
			}
			return doctor.CheckFormat(output)
		},
	}
	cmd.Flags().StringVarP(&output, "output", "o", "text", "output `FORMAT`: text or json")
	return cmd
}

// DiffFunc reports the changes between two snapshots of a volume, each given by name or number.
type DiffFunc func(ctx context.Context, volume, older, newer string, report func(change.Change) error) error

// RunDiff calls diff with the arguments of a DiffCommand, and prints the changes.
func RunDiff(cmd *cobra.Command, args []string, diff DiffFunc) (err error) {
	volume, older, _ := strings.Cut(args[0], "@")
	other, newer, _ := strings.Cut(args[1], "@")
	out, asJSON := bufio.NewWriter(cmd.OutOrStdout()), cmd.Flag("output").Value.String() == "json"
	if volume != other || older == "" || newer == "" {
		err = fmt.Errorf("want two snapshots of one volume, as in %s@1 %[1]s@2", volume)
	} else {
		err = diff(cmd.Context(), volume, older, newer, func(c change.Change) error {
			if asJSON {
				return json.NewEncoder(out).Encode(c)
			}
			_, err := fmt.Fprintln(out, changeLine(c))
			return err
		})
	}
	if err != nil {
		err = fmt.Errorf("diff of %s and %s: %w", args[0], args[1], err)
	}
	return errors.Join(err, out.Flush())
}

func changeLine(c change.Change) string {
	if quoted := strconv.Quote(c.Path); quoted != `"`+c.Path+`"` {
		c.Path = quoted
	}
	marks := map[change.Kind]string{change.Added: "+", change.Removed: "-", change.Modified: "M", change.Metadata: "U"}
	return marks[c.Kind] + " " + c.Path
}
