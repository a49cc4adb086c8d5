package observe

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/top"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/telemetry"
)

func traceCommand(program string, t Target) *cobra.Command {
	w := watchFlags{target: t}
	var follower top.Follower
	cmd := &cobra.Command{
		Use:   "trace",
		Short: "Follow the slow and failed requests of the volumes of a namespace",
		Long: fmt.Sprintf(`Print the slow and failed requests of the last minute, with a breakdown of what each waited for,
and then follow new requests.

Each volume reports its %d slowest requests per second, regardless of its trace rule. For --last, it
keeps as many per hour, until its sidecar restarts. Press Ctrl-C to stop.`, telemetry.FlightPerSecond),
		Example: fmt.Sprintf("  %[1]s trace\n  %[1]s trace --slow 250ms --once -o json", program),
		Args:    noArgs,
		PreRunE: w.check,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if follower.AtLeast < 0 {
				return fmt.Errorf("--slow %v is negative; use 0 or more, such as 10ms", follower.AtLeast)
			} else if follower.Past < telemetry.FlightWindow || follower.Past > telemetry.FlightDay {
				return fmt.Errorf("--last %v is out of range; use 1m to 24h, such as 12h", follower.Past)
			}
			return w.trace(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr(), follower)
		},
	}
	w.flags(cmd, "print the past requests and exit")
	cmd.Flags().DurationVar(&follower.AtLeast, "slow", 10*time.Millisecond, "print successful requests only if they took at least `TIME`")
	cmd.Flags().DurationVar(&follower.Past, "last", time.Minute, "begin `TIME` ago, at most 24h")
	cmd.AddCommand(ruleCommand(program, t), pathCommand(program, t))
	return cmd
}

func (w *watchFlags) trace(ctx context.Context, out, warnings io.Writer, follower top.Follower) (err error) {
	if follower.Sidecars, _, err = w.target.Open(ctx); err != nil {
		return err
	}
	var warned map[string]string
	for again := true; again; again = !w.once && backoff.Sleep(ctx, time.Second) {
		requests, unanswered, err := follower.Next(ctx)
		if ctx.Err() != nil {
			break
		}
		if err != nil {
			return err
		}
		for pod, why := range unanswered {
			if warned[pod] == "" {
				plain.Fprintf(warnings, "pod %s is not responding: %s\n", pod, why)
			}
		}
		warned = unanswered
		for _, q := range requests {
			if err := w.print(out, q); err != nil {
				return err
			}
		}
	}
	return nil
}
