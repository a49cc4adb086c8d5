package observe

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/remora-storage/remora/cmd/internal/top"
	"github.com/remora-storage/remora/cmd/internal/ui"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/plain"
)

func topCommand(program string, t Target) *cobra.Command {
	w := watchFlags{target: t}
	var interval time.Duration
	var openCluster func() (ui.Cluster, error)
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Show live I/O latency and its causes for the volumes of a namespace",
		Long: `Show live statistics for each volume of a namespace: detected problems, request latency, what the
requests wait for, the response times of peers, and the slowest requests.

docs/operate/tracing.md explains the wait causes. Press Ctrl-C to stop.`,
		Example: fmt.Sprintf("  %[1]s top\n  %[1]s top -n shop --once --interval 5s -o json", program),
		Args:    noArgs,
		PreRunE: w.check,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if interval < 100*time.Millisecond {
				return fmt.Errorf("--interval %v is too short; use 100ms or more, such as 2s", interval)
			}
			if cluster, err := openCluster(); err != nil {
				return err
			} else if cluster != nil {
				return w.topCluster(cmd.Context(), cmd.OutOrStdout(), cluster, max(interval, clusterInterval))
			}
			return w.top(cmd.Context(), cmd.OutOrStdout(), interval)
		},
	}
	w.flags(cmd, "print one interval and exit")
	openCluster = clusterFlag(cmd, t, "show the cluster's problems, disks, teams, volumes, backups and operations instead, at most every 10s")
	cmd.Flags().DurationVar(&interval, "interval", time.Second, "`TIME` between refreshes")
	return cmd
}

func (w *watchFlags) top(ctx context.Context, out io.Writer, interval time.Duration) error {
	sidecars, _, err := w.target.Open(ctx)
	if err != nil {
		return err
	}
	view := top.Top{Sidecars: sidecars}
	if _, err := view.Sample(ctx); err != nil {
		return err
	}
	for backoff.Sleep(ctx, interval) {
		report, err := view.Sample(ctx)
		if ctx.Err() != nil {
			break
		}
		if err != nil {
			return err
		}
		if err := w.printScreen(out, report); err != nil || w.once {
			return err
		}
	}
	return nil
}

// clusterInterval is the least time between two readings of all Volumes, pods and nodes.
const clusterInterval = 10 * time.Second

func (w *watchFlags) topCluster(ctx context.Context, out io.Writer, cluster ui.Cluster, interval time.Duration) error {
	for again := true; again; again = !w.once && backoff.Sleep(ctx, interval) {
		all, err := cluster.Overview(ctx)
		if err == nil {
			err = w.printScreen(out, all)
		}
		if err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

func (w *watchFlags) printScreen(out io.Writer, v fmt.Stringer) error {
	if f, ok := plain.Raw(out).(*os.File); ok && term.IsTerminal(int(f.Fd())) && w.output == "text" && !w.once {
		fmt.Fprint(f, "\x1b[H\x1b[J") // clear the screen
	}
	return w.print(out, v)
}

// watchFlags holds the flags that top and trace share.
type watchFlags struct {
	target Target
	output string
	once   bool
}

func (w *watchFlags) flags(cmd *cobra.Command, once string) {
	w.target.Flags(cmd)
	cmd.Flags().StringVarP(&w.output, "output", "o", "text", "output `FORMAT`: text or json (one object per line)")
	cmd.Flags().BoolVar(&w.once, "once", false, once)
}

func (w *watchFlags) check(*cobra.Command, []string) error {
	if w.output != "text" && w.output != "json" {
		return fmt.Errorf("-o %s: unknown output format; allowed: text, json", w.output)
	}
	return nil
}

func (w *watchFlags) print(out io.Writer, v fmt.Stringer) error {
	if w.output == "json" {
		return json.NewEncoder(out).Encode(v)
	}
	_, err := io.WriteString(out, v.String())
	return err
}
