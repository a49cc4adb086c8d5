package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/signal"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/groupflags"
	"github.com/remora-storage/remora/cmd/internal/progress"
	"github.com/remora-storage/remora/internal/dev"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/group"
	"github.com/remora-storage/remora/tiering/inventory"
)

// groupFlags locates the snapshot groups and the volumes of a namespace.
type groupFlags struct {
	sourceFlags
	namespace string
}

func snapshotGroupCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "group", Short: "Manage consistent snapshots of multiple volumes",
		Args: noArgs, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	var g groupFlags
	g.namespaceFlag(cmd)
	cmd.AddCommand(g.createCommand(), g.listCommand(), g.deleteCommand())
	return cmd
}

func (g *groupFlags) inventory(ctx context.Context) (*inventory.Client, error) {
	if len(validation.IsDNS1123Label(g.namespace)) > 0 {
		return nil, fmt.Errorf("--namespace %q: want lower-case letters, digits and -", g.namespace)
	}
	b, err := g.open(ctx)
	return dev.Inventory(g.dir, g.namespace, b), err
}

func groupName(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return fmt.Errorf("%s needs one argument, the name of the snapshot group:\n%s", cmd.Name(), cmd.Example)
	}
	return nil
}

func (g *groupFlags) createCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Snapshot one or more volumes at the same point in time",
		Long: `Snapshot one or more volumes at the same point in time, and upload the snapshots (docs/backup/snapshots.md).

Writes pause until every volume has frozen its state. Hooks run on this machine, once per pod, in
DIR/pods/POD and with POD_NAME set. If a --before hook fails, no snapshot is taken. Ctrl-C cancels
the snapshot.`,
		Example: "  remora snapshot group create monday -l app=db --before 'psql -c CHECKPOINT'",
		Args:    groupName,
	}
	flags := groupflags.Add(cmd)
	cmd.Flags().StringVar(&g.dir, "dir", defaultDir, runningDirUsage)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		of, err := flags.Spec(args[0])
		if err != nil {
			return err
		}
		return g.createGroup(cmd, args[0], of)
	}
	return progress.Wrap(cmd, "taking the snapshot")
}

func (g *groupFlags) createGroup(cmd *cobra.Command, name string, of v1alpha1.SnapshotSpec) (err error) {
	ctx, stop := untilHangup(cmd.Context())
	defer stop()
	s := &group.Snapshot{Name: name,
		Warn: func(err error) { cmd.PrintErrln("warning:", err) }}
	if _, err = dev.AccessOf(ctx, g.dir); err == nil {
		s.Inventory, err = g.inventory(ctx)
	}
	if err == nil {
		err = dev.TakeGroup(ctx, g.dir, of, s)
	}
	if err == nil {
		progress.From(ctx).SetPhase("uploading")
		err = dev.StoreGroup(ctx, s)
	}
	if err != nil {
		return fmt.Errorf("snapshot %s was not created: %w", name, err)
	}
	_, err = plain.Fprintf(cmd.OutOrStdout(), "%s: %s; consistency: %s\n", s.Name, membersOf(s.Group), s.Consistency)
	if s.Held > 0 {
		plain.Fprintf(cmd.OutOrStdout(), "writes waited for at most %v\n", s.Held.Round(time.Millisecond))
	}
	return err
}

// untilHangup returns a context that SIGHUP cancels. Handling the signal lets the after hooks run
// even if the terminal is closed.
func untilHangup(ctx context.Context) (context.Context, context.CancelFunc) {
	if signal.Ignored(syscall.SIGHUP) { // running under nohup
		return context.WithCancel(ctx)
	}
	return signal.NotifyContext(ctx, syscall.SIGHUP)
}

// checkNoGroup rejects a snapshot name that a snapshot group of the volume already uses. The check
// is skipped if the bucket does not respond within a second.
func checkNoGroup(ctx context.Context, dir, volume, name string) error {
	if name == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	// Taking the snapshot reports any lookup error.
	known, _ := dev.Lookup(ctx, dir, volume)
	g := groupFlags{sourceFlags{dir: dir}, known.Namespace}
	if c, err := g.inventory(ctx); err == nil {
		if _, _, err := c.FindGroup(ctx, known.Name, name); err == nil {
			return fmt.Errorf("--name %s: %s@%[1]s belongs to a snapshot group; choose another name", name, volume)
		}
	}
	return nil
}

func membersOf(g inventory.Group) string {
	var names []string
	for _, m := range g.Members {
		names = append(names, fmt.Sprintf("%s@%d", m.Volume, m.Number))
	}
	return strings.Join(names, ", ")
}

func (g *groupFlags) listCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the snapshot groups in the bucket (needs no key)", Args: noArgs,
		Example: "  remora snapshot group list\n" +
			"  remora snapshot group list -n shop --bucket https://HOST/BUCKET/tenant/shop   # a cluster's bucket"}
	g.bucketFlags(cmd, runningDirUsage)
	output := cmd.Flags().StringP("output", "o", "text", outputUsage)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := checkOutput(*output); err != nil {
			return err
		}
		return g.listGroups(cmd, *output == "json")
	}
	return cmd
}

func (g *groupFlags) listGroups(cmd *cobra.Command, asJSON bool) error {
	c, err := g.inventory(cmd.Context())
	if err != nil {
		return err
	}
	inv, err := c.Read(cmd.Context())
	switch {
	case err != nil:
		return err
	case asJSON:
		return writeJSON(cmd.OutOrStdout(), map[string]any{"groups": append([]inventory.Group{}, inv.Groups...)})
	case len(inv.Groups) == 0:
		_, err = plain.Fprintf(cmd.OutOrStdout(), "Namespace %s has no snapshot groups in %s. Use -n for another namespace.\n"+
			"For a cluster's bucket, end the URL with /tenant/%[1]s.\n"+
			"If the inventory was deleted, run remora bucket repair for each volume of the namespace.\n",
			g.namespace, g.url)
		return err
	}
	t := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NAME\tTIME\tSCHEDULE\tCONSISTENCY\tVOLUMES")
	for _, s := range inv.Groups {
		if s.Deleting {
			s.Name += " (being deleted)"
		}
		plain.Fprintf(t, "%s\t%s\t%s\t%s\t%s\n", s.Name, s.Time.Local().Format(time.DateTime), cmp.Or(s.Schedule, "-"),
			s.Consistency, membersOf(s))
	}
	return t.Flush()
}

func (g *groupFlags) deleteCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "delete NAME", Short: "Permanently delete a snapshot group and its snapshots",
		Example: "  remora snapshot group delete monday", Args: groupName}
	g.bucketFlags(cmd, "dev directory `DIR` to read volume keys from")
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return g.deleteGroup(cmd, args[0]) }
	return progress.Wrap(cmd, "deleting")
}

func (g *groupFlags) deleteGroup(cmd *cobra.Command, name string) error {
	c, err := g.inventory(cmd.Context())
	if err == nil {
		err = c.Delete(cmd.Context(), name)
	}
	if errors.Is(err, catalogue.ErrStillListed) {
		warnStillListed(cmd, err)
		err = nil
	}
	if err == nil {
		_, err = plain.Fprintf(cmd.OutOrStdout(), "%s is deleted\n", name)
	}
	return err
}
