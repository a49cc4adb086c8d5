package admin

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cmd/internal/doctor"
)

func TestForeignTextForgesNoLine(t *testing.T) {
	const forged = "\x1b[2J\u202e\nFORGED"
	var out strings.Builder
	c := &Cluster{Out: &out}
	for i, write := range []func() error{
		func() error { c.PrintLine("%s", forged); return nil },
		func() error { return c.printStatus([]VolumeStatus{{Claim: forged}}) },
		func() error { return c.printStatus([]VolumeStatus{{Problems: []string{forged}}}) },
		func() error {
			return doctor.Report(&out, "text", []doctor.Finding{{About: forged, Text: forged, Fix: forged}})
		},
	} {
		out.Reset()
		require.NoError(t, write())
		require.Contains(t, out.String(), `\u001b[2J\u202e FORGED`, i)
		require.NotContains(t, out.String(), "\nFORGED", i)
	}
}
