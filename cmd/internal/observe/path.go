package observe

import (
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/top"
	"github.com/remora-storage/remora/internal/plain"
)

func pathCommand(program string, t Target) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "path VOLUME INODE",
		Short:   "Print the path of the file that a span names by its inode number",
		Long:    "Print the path of the file that a span names by its inode number. The files inside a block-backed\nvolume cannot be found.",
		Example: fmt.Sprintf("  %s trace path data-db-0 34", program),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 2 {
				return fmt.Errorf("path needs a volume and an inode number: %s trace path data-db-0 34", program)
			}
			volume := args[0]
			number, err := strconv.ParseUint(args[1], 10, 64)
			if err != nil {
				return fmt.Errorf("%.64q is not an inode number; use the span's attribute file.inode, such as 34", args[1])
			}
			sidecars, _, err := t.Open(cmd.Context())
			if err != nil {
				return err
			}
			pods, _, err := podsOf(cmd.Context(), sidecars, volume)
			if err != nil {
				return err
			}
			pod, inode := pods[0], strconv.FormatUint(number, 10)
			paths, err := top.Paths(cmd.Context(), sidecars, pod, volume, true, inode)
			if err != nil {
				return fmt.Errorf("volume %s of pod %s: %w", volume, pod, err)
			} else if paths[inode] == "" {
				return fmt.Errorf("inode %s was not found in volume %s: its file is deleted, or the volume is "+
					"block-backed or too large to search; run find MOUNT -inum %[1]s in the pod", inode, volume)
			}
			_, err = plain.Fprintf(cmd.OutOrStdout(), "%s\n", paths[inode])
			return err
		},
	}
	t.Flags(cmd)
	return cmd
}
