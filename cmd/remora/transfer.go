package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/transfer"
	"github.com/remora-storage/remora/internal/backoff"
)

// transferCommand returns the hidden command that the pods of `kubectl remora migrate` run. Each line
// of its output describes the progress.
func transferCommand() *cobra.Command {
	var t transfer.Transfer
	var compare bool
	c := &cobra.Command{
		Use:    "transfer SOURCE TARGET",
		Short:  "Copy or compare a directory or a device on behalf of kubectl remora migrate (internal)",
		Hidden: true,
		Args:   cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			t.Source, t.Target = args[0], args[1]
			run := t.Copy
			if compare {
				run = t.Compare
			}
			running, stop := context.WithCancel(cmd.Context())
			var reporting sync.WaitGroup
			reporting.Go(func() {
				for more := true; more; {
					more = backoff.Sleep(running, 2*time.Second)
					fmt.Fprintln(cmd.OutOrStdout(), t.Progress())
				}
			})
			err := run(running)
			stop()
			reporting.Wait()
			if err != nil {
				return &exitError{transfer.ExitStatus(err), err}
			}
			return nil
		},
	}
	c.Flags().BoolVar(&compare, "compare", false, "only compare, and change nothing")
	c.Flags().StringVar(&t.ID, "id", "", "`ID` of the copy; a partial copy is continued only under the same ID")
	return c
}
