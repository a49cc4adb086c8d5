package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/internal/block"
)

// exitError is an error with an exit status other than 1.
type exitError struct {
	status int
	error
}

func (e *exitError) Unwrap() error { return e.error }

func exitStatus(err error) int {
	if e, ok := errors.AsType[*exitError](err); ok {
		return e.status
	}
	return 1
}

// shutdownGrace is how long a command may clean up after SIGINT or SIGTERM. It exceeds the 10 s
// that a restore may need to release its pin.
const shutdownGrace = 12 * time.Second

// execute runs a command line. When ctx ends, it waits at most grace for the command to return: a
// command may be blocked where it cannot be canceled, such as on a pipe or a failing disk.
func execute(ctx context.Context, root *cobra.Command, args []string, grace time.Duration) error {
	root.SetArgs(args)
	if cmd, _, err := root.Find(args); err != nil || controlsOwnShutdown(cmd) {
		return root.ExecuteContext(ctx)
	}
	done := make(chan error, 1)
	// If the command stays blocked, this goroutine ends when the process exits.
	go func() { done <- root.ExecuteContext(ctx) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-time.After(grace):
		return fmt.Errorf("interrupted, and the command did not finish its cleanup within %v: %w", grace, ctx.Err())
	}
}

// controlsOwnShutdown reports whether a command must not be cut short, because it unmounts
// volumes, keeps their quorum, or runs the hooks that unfreeze an application.
func controlsOwnShutdown(cmd *cobra.Command) bool {
	path := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
	return slices.Contains([]string{"dev", "sidecar", "keeper", "snapshot create", "snapshot group create",
		block.HelperCommand}, path)
}
