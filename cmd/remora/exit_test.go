package main

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestInterruptEndsBlockedCommand blocks a command on its standard input, which ignores contexts.
func TestInterruptEndsBlockedCommand(t *testing.T) {
	stdin, w := io.Pipe()
	defer w.Close()
	root := rootCommand()
	root.SetIn(stdin)
	root.SetOut(io.Discard)
	ctx, interrupt := context.WithCancel(t.Context())
	go func() {
		// Write returns once the command has started reading.
		_, _ = w.Write([]byte("#"))
		interrupt()
	}()
	require.ErrorIs(t, execute(ctx, root, []string{"inject", "-f", "-"}, time.Millisecond), context.Canceled)
}

func TestServersControlTheirShutdown(t *testing.T) {
	for line, want := range map[string]bool{"dev -f db.yaml": true, "dev db.yaml": true, "sidecar": true,
		"snapshot create x -l a=b": true,
		"keeper":                   true, "snapshot group create x": true, "dev upgrade": false, "restore a --to b": false} {
		cmd, _, err := rootCommand().Find(strings.Fields(line))
		require.NoError(t, err)
		require.Equal(t, want, controlsOwnShutdown(cmd), line)
	}
}
