// Package snapshotcli defines the snapshot commands of remora and kubectl remora: their names, arguments
// and common flags. Each constructor takes a function that executes a validated request, against a
// bucket or through the API server. A program adds the flags that locate its data.
package snapshotcli

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/cmd/internal/groupflags"
	"github.com/remora-storage/remora/webhook/spec"
)

// Help is the part of a command's help that depends on the program.
type Help struct{ Long, Example string }

func (h Help) command(use, short string, args cobra.PositionalArgs) *cobra.Command {
	return &cobra.Command{Use: use, Short: short, Long: h.Long, Example: h.Example, Args: args}
}

// Tree returns the command snapshot with the given subcommands.
func Tree(commands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: "snapshot", Short: "Create, list, compare, restore and delete volume snapshots",
		Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	cmd.AddCommand(commands...)
	return cmd
}

// OneSnapshot requires exactly one argument that names a snapshot. example is shown in the error.
func OneSnapshot(example string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != 1 || args[0] == "" {
			return fmt.Errorf("%s needs one snapshot, as `%s snapshot list` prints it: %s %s",
				cmd.Name(), cmd.Root().DisplayName(), cmd.CommandPath(), example)
		}
		return nil
	}
}

// addOutput registers the flag -o, and returns a function that reports whether it selects JSON.
func addOutput(cmd *cobra.Command) (isJSON func() (bool, error)) {
	output := cmd.Flags().StringP("output", "o", "text", "output `FORMAT`: text or json")
	return func() (bool, error) { return *output == "json", doctor.CheckFormat(*output) }
}

// CreateRequest is a request for the snapshot of one volume, or for a snapshot group.
type CreateRequest struct {
	Name   string                 // may be empty for one volume
	Volume string                 // empty for a group
	Group  *v1alpha1.SnapshotSpec // nil for one volume
	NoWait bool
	Full   bool // also set in Group
}

// CreateCommand returns the command create.
func CreateCommand(h Help, run func(*cobra.Command, CreateRequest) error) *cobra.Command {
	cmd := h.command("create (VOLUME [--name NAME] | NAME -l LABELS | NAME --volume VOLUMES)",
		"Snapshot one or more volumes at the same point in time", func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 || args[0] == "" {
				return fmt.Errorf("create needs one argument, the name of a volume or, with -l or --volume, "+
					"of the snapshot group:\n%s", cmd.Example)
			}
			return nil
		})
	var r CreateRequest
	selection := groupflags.Add(cmd)
	cmd.Flags().StringVar(&r.Name, "name", "", "`NAME` of the snapshot of VOLUME (default: derived from the current time in UTC)")
	cmd.Flags().BoolVar(&r.NoWait, "no-wait", false, "exit without waiting for the upload")
	cmd.Flags().BoolVar(&r.Full, "full", false, "upload all data instead of reusing data that is already in the bucket")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		isGroup, err := groupflags.IsGroup(cmd, args[0])
		if err != nil {
			return err
		}
		if !isGroup {
			r.Volume = args[0]
			return run(cmd, r)
		}
		group, err := selection.Spec(args[0])
		if err != nil {
			return err
		}
		r.Name, r.Group, group.Full = args[0], &group, r.Full
		return run(cmd, r)
	}
	return cmd
}

// QueryFunc prints the snapshot or the volume's snapshots that arg names.
type QueryFunc func(cmd *cobra.Command, arg string, asJSON bool) error

func query(cmd *cobra.Command, run QueryFunc) *cobra.Command {
	isJSON := addOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		asJSON, err := isJSON()
		if err != nil {
			return err
		}
		return run(cmd, append(args, "")[0], asJSON)
	}
	return cmd
}

// ListCommand returns the command list. Its argument is optional.
func ListCommand(h Help, run QueryFunc) *cobra.Command {
	return query(h.command("list [VOLUME]", "List the snapshots of the namespace, or those of a volume",
		func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 || len(args) == 1 && args[0] == "" {
				return fmt.Errorf("list takes the name of one volume, or no argument: %s data-db-0", cmd.CommandPath())
			}
			return nil
		}), run)
}

// ShowCommand returns the command show.
func ShowCommand(h Help, run QueryFunc) *cobra.Command {
	return query(h.command("show (NAME | VOLUME@NAME | VOLUME@N)", "Show the details of a snapshot", OneSnapshot("data-db-0@1")), run)
}

// DeleteCommand returns the command delete.
func DeleteCommand(h Help, run func(cmd *cobra.Command, snapshot string) error) *cobra.Command {
	cmd := h.command("delete (NAME | VOLUME@NAME | VOLUME@N)", "Delete a snapshot from the bucket; this cannot be undone",
		OneSnapshot("data-db-0@1"))
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return run(cmd, args[0]) }
	return cmd
}

// RestoreRequest is a request to restore a snapshot or a point in time.
type RestoreRequest struct {
	From string     // the argument, as typed
	To   string     // may be empty or invalid
	At   *time.Time // if set, From names no particular snapshot
}

// RestoreCommand returns the command restore.
func RestoreCommand(h Help, run func(*cobra.Command, RestoreRequest) error) *cobra.Command {
	cmd := h.command("restore VOLUME[@NAME | @N] --to NEW", "Restore a snapshot or a point in time to a new volume",
		OneSnapshot("data-db-0@1 --to data-copy-0"))
	var r RestoreRequest
	cmd.Flags().StringVar(&r.To, "to", "", "`NAME` of the new volume, such as data-copy-0")
	at := cmd.Flags().String("at", "", atUsage)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if r.From = append(args, "")[0]; !cmd.Flags().Changed("at") {
			return run(cmd, r)
		}
		if _, which, hasAt := strings.Cut(r.From, "@"); hasAt && which != spec.Latest {
			return fmt.Errorf("--at and @%s both select what to restore; use only one of them", which)
		}
		t, err := ParsePointInTime(*at, time.Now())
		if err != nil {
			return err
		}
		r.At = &t
		return run(cmd, r)
	}
	return cmd
}
