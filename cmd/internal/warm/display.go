package warm

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/sidecar/status"
)

const (
	lineEvery = 5 * time.Second // interval of progress lines if the output is not a terminal
	barWidth  = 24
	eraseLine = "\r\x1b[K"
)

// display shows progress as a bar on a terminal, and as plain lines otherwise.
type display struct {
	out          io.Writer
	columns      int // 0 if out is not a terminal
	began, shown time.Time
}

func newDisplay(out io.Writer) *display {
	out = plain.Raw(out) // the display shows only numbers
	d := &display{out: out, began: time.Now()}
	if f, ok := out.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		if d.columns, _, _ = term.GetSize(int(f.Fd())); d.columns <= 0 {
			d.columns = 80
		}
	}
	return d
}

func (d *display) show(p status.Warming) {
	text, share := "measuring the selection", 0.0
	if p.Total > 0 {
		share = min(float64(p.Done)/float64(p.Total), 1) // files may have grown since they were measured
		text = fmt.Sprintf("%3d%%  %s of %s on disk, %s", int(100*share),
			status.FormatBytes(p.Done), status.FormatBytes(p.Total), d.rate(p))
	}
	if d.columns > 0 {
		filled := int(share * barWidth)
		text = "[" + strings.Repeat("=", filled) + strings.Repeat(" ", barWidth-filled) + "] " + text
		// A line that wraps could not be erased.
		fmt.Fprint(d.out, eraseLine, text[:min(len(text), d.columns-1)])
	} else if time.Since(d.shown) >= lineEvery {
		d.shown = time.Now()
		fmt.Fprintln(d.out, text)
	}
}

// clear erases the bar.
func (d *display) clear() {
	if d.columns > 0 {
		fmt.Fprint(d.out, eraseLine)
	}
}

func (d *display) rate(p status.Warming) string {
	return status.FormatBytes(uint64(float64(p.Downloaded)/max(time.Since(d.began).Seconds(), 0.001))) + "/s"
}

func (d *display) summary(p status.Warming) string {
	if p.Downloaded == 0 {
		return status.FormatBytes(p.Done) + " on disk; nothing was cold"
	}
	return fmt.Sprintf("%s on disk; downloaded %s in %v (%s)", status.FormatBytes(p.Done),
		status.FormatBytes(p.Downloaded), time.Since(d.began).Round(100*time.Millisecond), d.rate(p))
}
