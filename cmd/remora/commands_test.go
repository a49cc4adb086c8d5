package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cmd/internal/commandgroup"
	"github.com/remora-storage/remora/internal/plain"
)

func TestHelpGroupsCommands(t *testing.T) {
	var out strings.Builder
	root := rootCommand()
	root.SetArgs([]string{"--help"})
	root.SetOut(&out)
	require.NoError(t, root.Execute())
	listedUnder := func(title string) (names []string) {
		_, section, _ := strings.Cut(out.String(), title)
		section, _, _ = strings.Cut(section, "\n\n")
		for _, m := range regexp.MustCompile(`(?m)^  (\S+)`).FindAllStringSubmatch(section, -1) {
			names = append(names, m[1])
		}
		return names
	}
	require.Equal(t, strings.Fields("bucket check dev doctor dump help inject key restore snapshot standby status top trace "+
		"ui verify version warm"), listedUnder(commandgroup.UserTitle))
	require.Equal(t, strings.Fields("controller hold keeper node sidecar webhook"),
		listedUnder(commandgroup.ComponentTitle))
	require.NotContains(t, out.String(), "Additional Commands:", "every command must belong to a group")
}

func TestAllOutputIsEscaped(t *testing.T) {
	root := rootCommand()
	require.IsType(t, &plain.Writer{}, root.OutOrStdout())
	require.IsType(t, &plain.Writer{}, root.ErrOrStderr())
}
