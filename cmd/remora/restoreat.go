package main

import (
	"fmt"
	"io"

	"github.com/remora-storage/remora/tiering/restore"
)

func writeWindows(w io.Writer, windows []restore.Window) error {
	head := "\nremora restore --at can restore any point in time in these ranges:\n"
	for _, in := range windows {
		from, until := restore.FormatTime(in.From), restore.FormatTime(in.Until)
		if in.Abandoned {
			until += " (abandoned by a promotion)"
		}
		if _, err := fmt.Fprintf(w, "%s  %s to %s\n", head, from, until); err != nil {
			return err
		}
		head = ""
	}
	return nil
}
