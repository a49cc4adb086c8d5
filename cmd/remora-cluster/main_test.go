package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cmd/internal/commandgroup"
	"github.com/remora-storage/remora/internal/plain"
)

func TestHelpSeparatesComponentCommands(t *testing.T) {
	help := func(binary string) string {
		var out strings.Builder
		root := rootCommand(binary)
		root.SetArgs([]string{"--help"})
		root.SetOut(&out)
		require.NoError(t, root.Execute())
		return out.String()
	}
	plugin := help("kubectl-remora")
	user, component, _ := strings.Cut(help("remora-cluster"), commandgroup.ComponentTitle)
	for _, name := range []string{"controller", "hold", "node", "webhook"} {
		line := "\n  " + name + " "
		require.Contains(t, component, line)
		require.NotContains(t, user, line)
		require.NotContains(t, plugin, line)
	}
	require.Contains(t, user, "\n  status ")
	require.Contains(t, plugin, "\n  status ")
}

func TestAllOutputIsEscaped(t *testing.T) {
	root := rootCommand("kubectl-remora")
	require.IsType(t, &plain.Writer{}, root.OutOrStdout())
	require.IsType(t, &plain.Writer{}, root.ErrOrStderr())
}
