package progress

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

func TestLineNeverOverwritesOutput(t *testing.T) {
	for columns, want := range map[int]string{
		0:  "half line\n", // not a terminal
		6:  "|readi|half line\n|writi|",
		80: "|reading (0s)|half line\n|writing, 2.0 MiB downloaded (1s)|",
	} {
		synctest.Test(t, func(t *testing.T) {
			c := Wrap(&cobra.Command{RunE: func(c *cobra.Command, _ []string) error {
				time.Sleep(redrawEvery + 1)
				c.Print("half")
				time.Sleep(time.Second)
				c.PrintErrln(" line")
				From(c.Context()).SetPhase("writing")
				From(c.Context()).AddDownloaded(2 << 20)
				time.Sleep(redrawEvery)
				return nil
			}}, "reading")
			screen, err := os.Create(t.TempDir() + "/screen")
			require.NoError(t, err)
			defer screen.Close()
			c.SetOut(screen)
			c.SetErr(screen)
			c.SetContext(t.Context())
			stop := func() {}
			if columns > 0 {
				stop = start(c, "reading", func() int { return columns })
			}
			require.NoError(t, c.RunE(c, nil))
			stop()
			got, err := os.ReadFile(screen.Name())
			require.NoError(t, err)
			require.Equal(t, want, strings.ReplaceAll(string(got), eraseLine, "|"))
		})
	}
}
