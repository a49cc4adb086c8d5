package ui

import (
	"fmt"
	"html/template"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/cmd/internal/top"
	"github.com/remora-storage/remora/telemetry"
)

// functions returns the template functions for page.html.
func functions() template.FuncMap {
	return template.FuncMap{
		"time": top.Short, "bytes": top.Bytes, "attributes": top.Attributes, "search": SearchURL,
		"heatMap": heatMap, "sparkline": sparkline, "waterfall": waterfall,
		"list":    func(all ...[]top.Request) [][]top.Request { return all },
		"percent": func(share float64) string { return fmt.Sprintf("%.0f%%", 100*share) },
		"share":   func(part, all uint64) float64 { return min(float64(part)/float64(max(all, 1)), 1) },
		"rate": func(n float64) string {
			if n > 0 && n < 10 {
				return fmt.Sprintf("%.1f", n)
			}
			return fmt.Sprintf("%.0f", n)
		},
	}
}

// The heat map's rows cover these indexes of telemetry.Buckets, from "up to 4 µs" to "above 2 s".
// The labels are in page.html.
const lowestRow, highestRow = 2, 22

// cell is one cell of the heat map: the requests in one time step and one latency bucket.
type cell struct {
	X, Y    int
	Opacity string
	Class   string
	Title   string
}

// heatMap returns the cells of the latency heat map. Opacity is logarithmic in the count, so that
// one slow request is visible next to a million fast ones.
func heatMap(history []telemetry.Buckets) (cells []cell) {
	most := uint64(2)
	for _, step := range history {
		most = max(most, slices.Max(step[:]))
	}
	for x, step := range history {
		for i, n := range step {
			if n == 0 {
				continue
			}
			upTo, ago := time.Microsecond<<i, time.Duration(len(history)-1-x)*telemetry.HistoryStep
			c := cell{X: x, Y: highestRow - min(max(i, lowestRow), highestRow), Class: "fast"}
			c.Opacity = fmt.Sprintf("%.2f", 0.2+0.8*math.Log(float64(n))/math.Log(float64(most)))
			c.Title = fmt.Sprintf("%d between %s and %s, %v ago", n, top.Short(upTo/2), top.Short(upTo), ago)
			if upTo > top.Slow {
				c.Class = "slow"
			}
			cells = append(cells, c)
		}
	}
	return cells
}

// sparkline returns an SVG path with a bar for the p99 latency of each time step, on the heat map's
// scale. slow selects whether the slow or the fast steps are drawn.
func sparkline(history []telemetry.Buckets, slow bool) string {
	var path strings.Builder
	for x, step := range history {
		if p99 := step.Quantile(0.99); p99 > 0 && (p99 > top.Slow) == slow {
			fmt.Fprintf(&path, "M%d.5 21v-%.0f", x, max(math.Log2(float64(p99)/1e3)-lowestRow, 1))
		}
	}
	return path.String()
}

// bar is a span, positioned on the timeline of its request.
type bar struct {
	*telemetry.Span
	Depth       int
	Left, Width string
	Class       string // wait cause, which selects the CSS color
}

func waterfall(q telemetry.Request) (bars []bar) {
	percent := func(d time.Duration) string { return fmt.Sprintf("%.1f%%", 100*float64(d)/float64(max(q.Duration, 1))) }
	var add func(parent *telemetry.Span, depth int)
	add = func(parent *telemetry.Span, depth int) {
		for _, s := range parent.Children {
			bars = append(bars, bar{s, depth, percent(s.Start.Sub(q.Start)), percent(s.Duration), classOf(s, parent)})
			add(s, depth+1)
		}
	}
	add(&q.Span, 0)
	return bars
}

func classOf(s, parent *telemetry.Span) string {
	switch {
	case parent.Name == "replicate":
		return "peer_disk"
	case s.Attributes["remora.peer.late"] != "":
		return "peer late"
	case s.Attributes["remora.fetch.from_bucket"] != "":
		return "bucket"
	}
	return map[string]string{
		"journal": "disk", "disk": "disk", "replicate": "peer", "recall": "peer", "election": "election", "fetch": "fetch",
		"queue": "queue", "throttle": "throttle", "limit": "throttle", "fair_share": "throttle", "cpu_stall": "cpu", "overlay": "cpu",
	}[s.Name]
}
