package main

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/internal/dev"
)

func failNodeCommand() *cobra.Command {
	var dir string
	var after time.Duration
	var keep bool
	cmd := &cobra.Command{
		Use:   "fail-node NODE",
		Short: "Simulate the loss of a node and restart its pods on an empty node",
		Long: `Simulate the loss of a node in a running "remora dev".

All processes on the node are killed immediately, its mounts are aborted (applications that use them
get errors), and its disks are deleted unless you pass --keep-disk.

An empty node replaces it, and the pods restart there. A replicated volume that still has quorum
keeps every acknowledged write. A volume whose only replica was on the node is lost, and its pod
cannot start. Lost replicas are rebuilt on the new node; "remora status" shows the progress.`,
		Example: `  remora dev fail-node node-0
  remora dev fail-node node-1 --replace-after 1m
  remora dev fail-node node-2 --keep-disk && remora dev return-node node-2`,
		Args: oneName("node", "node-0"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if after < 0 {
				return fmt.Errorf("--replace-after %v: must be positive, for example 30s, or 0 for no delay", after)
			}
			f, err := dev.FailNode(cmd.Context(), dir, args[0], after, keep)
			if err != nil {
				return err
			}
			return printFailure(cmd.OutOrStdout(), f, dir)
		},
	}
	cmd.Flags().StringVar(&dir, "dir", defaultDir, runningDirUsage)
	cmd.Flags().DurationVar(&after, "replace-after", 0,
		"wait `DURATION` before replacing lost replicas of volumes whose pods run on other nodes")
	cmd.Flags().BoolVar(&keep, "keep-disk", false, "keep the node's disks, so that return-node can bring them back")
	return cmd
}

func printFailure(out io.Writer, f dev.Failure, dir string) error {
	fmt.Fprintf(out, "node %s failed, node %s replaces it\n", f.Node, f.New)
	if f.Kept != "" {
		fmt.Fprintf(out, "its disks are kept in %s; to bring it back: remora dev return-node %s --dir %s\n",
			f.Kept, f.Node, dir)
	}
	for _, d := range f.Decisions {
		fmt.Fprintf(out, "pod %s: %s: %s\n", d.Pod, d.Reason, d.Message)
		if d.Forced {
			fmt.Fprintln(out, "in a cluster the pod would stay; remora dev moves it anyway, as a forced deletion does")
		}
	}
	for _, p := range f.Pods {
		if p.Mounted > 0 {
			fmt.Fprintf(out, "pod %s is mounted again, %v after it started on the new node\n", p.Name, p.Mounted.Round(time.Millisecond))
		}
	}
	var errs []error
	for _, what := range f.Found {
		errs = append(errs, errors.New(what))
	}
	return errors.Join(errs...)
}

func returnNodeCommand() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "return-node NODE",
		Short: "Bring back a node that was failed with --keep-disk, with its old disks",
		Args:  oneName("node", "node-2"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := dev.ReturnNode(cmd.Context(), dir, args[0]); err != nil {
				return err
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "node %s is back\n", args[0])
			return err
		},
	}
	cmd.Flags().StringVar(&dir, "dir", defaultDir, runningDirUsage)
	return cmd
}

func acceptLossCommand() *cobra.Command {
	var dir string
	var accepted bool
	cmd := &cobra.Command{
		Use:   "accept-loss VOLUME --accept-data-loss",
		Short: "Recover a volume that has lost quorum from one surviving replica",
		Long: `Recover a volume that has lost the majority of its disks (state MajorityLost) from one surviving
replica. Acknowledged writes may be lost.

A minority of replicas cannot know whether it has every acknowledged write, because the lost disks
may have had more. Remora therefore never does this automatically. All surviving replicas must
respond. The replica with the most up-to-date log continues alone, and the others are rebuilt from it.

The command also recovers a volume that has had no leader for 15 s although all surviving replicas
respond. That happens if a lost replica became a voter before the Volume object recorded it.`,
		Example: `  remora dev accept-loss data-db-0 --accept-data-loss`,
		Args:    oneName("volume", "data-db-0"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !accepted {
				return fmt.Errorf("volume %s: acknowledged writes may be lost permanently, so this command requires "+
					"--accept-data-loss; if a lost disk can be recovered, bring it back instead", args[0])
			}
			l, err := dev.AcceptLoss(cmd.Context(), dir, args[0])
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "volume %s continues with replica %s on %s, at log position %d\n",
				l.Volume, l.Survivor, l.Node, l.Applied)
			return err
		},
	}
	cmd.Flags().StringVar(&dir, "dir", defaultDir, runningDirUsage)
	cmd.Flags().BoolVar(&accepted, "accept-data-loss", false,
		"confirm that writes stored only on the lost disks may be lost")
	return cmd
}

func replicasCommand() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "replicas VOLUME N",
		Short: "Change the number of replicas of a volume while it is in use",
		Long: `Change the number of replicas of a volume to 1, 3 or 5 while the volume is in use. A volume with a
witness cannot be changed.

New replicas are created on other nodes, and empty nodes are added if there are too few. A new
replica counts toward quorum once it has all data; "remora status" shows the progress.

When the number is reduced, the replica on the pod's node is kept, along with others that are in
sync. The directories of removed replicas stay on their nodes.

The replica count in the volume's class applies only to new volumes.`,
		Example: `  remora dev replicas data-db-0 3`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 2 {
				return errors.New("replicas needs the name of one volume, as `remora status` prints it, " +
					"and a replica count (1, 3 or 5): remora dev replicas data-db-0 3")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			n, err := strconv.Atoi(args[1])
			if err != nil {
				return fmt.Errorf("replicas %q: allowed: 1, 3, 5", args[1])
			}
			r, err := dev.Replicas(cmd.Context(), dir, args[0], n)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "volume %s is changing to %d replicas (was %d), on %s; run remora status to see the progress\n",
				r.Volume, r.Replicas, r.Before, strings.Join(r.Nodes, ", "))
			return err
		},
	}
	cmd.Flags().StringVar(&dir, "dir", defaultDir, runningDirUsage)
	return cmd
}
