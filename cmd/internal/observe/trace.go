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
	var slow time.Duration
	cmd := &cobra.Command{
		Use:   "trace",
		Short: "Follow the slow and failed requests of the volumes of a namespace",
		Long: fmt.Sprintf(`Print the slow and failed requests of the last minute, with a breakdown of what each waited for,
and then follow new requests.

Each volume reports its %d slowest requests per second, regardless of its trace rule. Press Ctrl-C
to stop.`, telemetry.FlightPerSecond),
		Example: fmt.Sprintf("  %[1]s trace\n  %[1]s trace --slow 250ms --once -o json", program),
		Args:    noArgs,
		PreRunE: w.check,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if slow < 0 {
				return fmt.Errorf("--slow %v is negative; use 0 or more, such as 10ms", slow)
			}
			return w.trace(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr(), slow)
		},
	}
	w.flags(cmd, "print the last minute and exit")
	cmd.Flags().DurationVar(&slow, "slow", 10*time.Millisecond, "print successful requests only if they took at least `TIME`")
	cmd.AddCommand(ruleCommand(program, t))
	return cmd
}

func (w *watchFlags) trace(ctx context.Context, out, warnings io.Writer, slow time.Duration) error {
	sidecars, _, err := w.target.Open(ctx)
	if err != nil {
		return err
	}
	follower := top.Follower{Sidecars: sidecars, AtLeast: slow}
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
