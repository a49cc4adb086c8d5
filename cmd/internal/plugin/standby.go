package plugin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/cmd/internal/admin/standbys"
	"github.com/remora-storage/remora/cmd/internal/snapshotcli"
	"github.com/remora-storage/remora/volume"
)

func standbyCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "standby",
		Short: "Show, promote and demote claims that exist in two clusters",
		Long: `A standby claim follows a claim of another cluster through their bucket (docs/backup/standby.md). Only the
active site can use it. Promotion is never automatic.`,
		Example: "  kubectl remora standby status -n shop",
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(standbyStatusCommand(), promoteCommand(), demoteCommand(), forgetCommand())
	return c
}

// selectClaims makes a command take claim names or a label selector.
func selectClaims(c *cobra.Command, into *standbys.Selection, required bool) {
	selector := c.Flags().StringP("selector", "l", "", "select the claims with these `LABELS`, such as app=db")
	c.Args = func(c *cobra.Command, args []string) (err error) {
		text := strings.TrimSpace(*selector)
		if into.Names = args; len(args) > 0 && text != "" || len(args) == 0 && text == "" && required {
			return fmt.Errorf("name claims, or select them with -l; usage: %s", c.UseLine())
		} else if text == "" {
			return nil
		} else if into.Selector, err = labels.Parse(text); err != nil {
			return fmt.Errorf("--selector %q: %w; fix: use, for example, app=db", text, err)
		}
		return nil
	}
}

func standbyStatusCommand() *cobra.Command {
	var s standbys.Selection
	c := &cobra.Command{
		Use:     "status [CLAIM... | -l LABELS]",
		Short:   "Show the active site, the recoverable time and the lag",
		Example: "  kubectl remora standby status -n shop\n  kubectl remora standby status data-db-0 -o json",
	}
	selectClaims(c, &s, false)
	output := c.Flags().StringP("output", "o", "", "output `FORMAT`: json")
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, _ []string) error {
		if *output != "" && *output != "json" {
			return fmt.Errorf("--output %q is not a format; allowed: json", *output)
		}
		return standbys.PrintStandbys(ctx, in, s, *output == "json")
	})
}

func promoteCommand() *cobra.Command {
	r := standbys.Switchover{Action: volume.Promote}
	c := &cobra.Command{
		Use:   "promote (CLAIM... | -l LABELS)",
		Short: "Make this cluster the active site of standby claims",
		Long: `Make this cluster the active site. After a demotion at the other site, nothing is lost.

With --force, the other site is fenced, and the writes that it has not shipped are lost. Several claims
then continue from the newest time that all of them cover. What the bucket has after that time can be
restored into a new claim for shipKeep.

Pods that wait for the claims are deleted if a controller recreates them.`,
		Example: "  kubectl remora standby promote data-db-0 -n shop\n  kubectl remora standby promote -l app=db --force",
	}
	switchFlags(c, &r)
	force := c.Flags().Bool("force", false, "take over from a site that was not demoted, and lose its unshipped writes")
	at := c.Flags().String("at", "", "with --force, continue from this `TIME`, such as 2026-03-01T14:05:00Z or -10m")
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, _ []string) (err error) {
		if *force {
			r.Action = volume.ForcePromote
		}
		if c.Flags().Changed("at") {
			if r.At, err = snapshotcli.ParsePointInTime(*at, time.Now()); err != nil || !*force {
				return cmp.Or(err, errors.New("--at discards later writes; fix: add --force"))
			}
		}
		return standbys.Switch(ctx, in, r)
	})
}

func demoteCommand() *cobra.Command {
	r := standbys.Switchover{Action: volume.Demote}
	c := &cobra.Command{
		Use:   "demote (CLAIM... | -l LABELS)",
		Short: "Turn unused claims into standbys",
		Long: `Store a final snapshot of unused claims, and turn them into standbys. Any site can then be promoted
without loss.

A claim that another site has taken over by force needs --discard. Clone it first to keep its writes.`,
		Example: "  kubectl remora standby demote -l app=db -n shop\n  kubectl remora standby demote data-db-0 --discard",
	}
	switchFlags(c, &r)
	discard := c.Flags().Bool("discard", false, "delete the writes of a superseded claim that the active site lacks")
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, _ []string) error {
		if *discard {
			r.Action = volume.Discard
		}
		return standbys.Switch(ctx, in, r)
	})
}

func forgetCommand() *cobra.Command {
	r := standbys.Switchover{Action: volume.Forget}
	c := &cobra.Command{
		Use:   "forget (CLAIM... | -l LABELS) --discard",
		Short: "Release the snapshots that a destroyed site has pinned",
		Long: `The replicas of a superseded site pin the snapshot that holds their cold data, until the claim is
demoted there. If that cluster is gone, run this command at the active site to release the snapshot.

It applies to all former sites. One that still exists can no longer read or clone its cold data.`,
		Example: "  kubectl remora standby forget -l app=db --discard -n shop",
	}
	switchFlags(c, &r)
	discard := c.Flags().Bool("discard", false, "confirm that no former site's data is needed")
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, _ []string) error {
		if !*discard {
			return errors.New("former sites lose their cold data; fix: if none of them is needed, add --discard")
		}
		return standbys.Switch(ctx, in, r)
	})
}

func switchFlags(c *cobra.Command, r *standbys.Switchover) {
	selectClaims(c, &r.Selection, true)
	c.Flags().DurationVar(&r.Wait, "wait", time.Hour, "how long to wait for each step of each claim")
}
