package top

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/telemetry"
)

// opsShown of a volume in text; JSON has all.
const opsShown = 4

// String is the screen.
func (r Report) String() string {
	var b strings.Builder
	for _, pod := range slices.Sorted(maps.Keys(r.Unanswered)) {
		fmt.Fprintf(&b, "pod %s does not answer: %s\n", pod, r.Unanswered[pod])
	}
	for _, v := range r.Volumes {
		v.write(&b)
	}
	if len(r.Slowest) > 0 {
		fmt.Fprintf(&b, "\nslowest of the last %v:\n", slowestWindow)
	}
	for _, q := range r.Slowest {
		fmt.Fprintf(&b, "  %s\n", q.headline())
	}
	return cmp.Or(b.String(), "no volume is open\n")
}

func (v Volume) write(b *strings.Builder) {
	fmt.Fprintf(b, "%s (pod %s)  %s\n", v.Volume, v.Pod, v.summary())
	if f := v.InFlight; f.Requests > 0 {
		fmt.Fprintf(b, "  in flight: %d, the oldest for %s: %s", f.Requests, short(f.Oldest), f.OldestOp)
		if f.OldestPID != 0 {
			fmt.Fprintf(b, " of pid %d", f.OldestPID)
		}
		b.WriteByte('\n')
	}
	for _, errno := range slices.Sorted(maps.Keys(v.Errors)) {
		fmt.Fprintf(b, "  failed with %s: %d\n", errno, v.Errors[errno])
	}
	for _, o := range v.Ops[:min(len(v.Ops), opsShown)] {
		fmt.Fprintf(b, "  %-11s %8.1f/s  p50 %-7s p99 %-7s usual p99 %s\n",
			o.Op, o.PerSecond, short(o.P50), short(o.P99), short(o.UsualP99))
	}
	for _, p := range v.Peers {
		if p.Answers > 0 {
			fmt.Fprintf(b, "  peer on %s: replicate p99 %s, its disk %s\n", p.Node, short(p.P99), short(p.DiskP99))
		} else if !v.idle() {
			fmt.Fprintf(b, "  peer on %s: last answer %s ago\n", p.Node, short(p.Silent))
		}
	}
}

func (v Volume) idle() bool { return len(v.Ops) == 0 && v.InFlight.Requests == 0 }

func (v Volume) summary() string {
	if v.idle() {
		return "idle"
	}
	causes := slices.Sorted(maps.Keys(v.WaitedFor))
	if len(causes) == 0 {
		return "no request has ended"
	}
	slices.SortStableFunc(causes, func(a, b string) int { return cmp.Compare(v.WaitedFor[b], v.WaitedFor[a]) })
	causes = slices.DeleteFunc(causes, func(c string) bool { return v.WaitedFor[c] < 0.01 })
	for i, c := range causes {
		causes[i] = fmt.Sprintf("%s %.0f%%", c, 100*v.WaitedFor[c])
	}
	return "waits for: " + strings.Join(causes, ", ")
}

// String is the request with its parts, a line each.
func (q Request) String() string { return q.headline() + "\n" + tree(q.Children, "    ") }

func (q Request) headline() string {
	line := fmt.Sprintf("%s %s %s", q.Start.UTC().Format("15:04:05.000Z"), q.Volume, describe(&q.Span))
	if q.Kept {
		line += " trace=" + q.TraceID
	}
	return line
}

func tree(spans []*telemetry.Span, indent string) (text string) {
	for _, s := range spans {
		text += indent + describe(s) + "\n" + tree(s.Children, indent+"  ")
	}
	return text
}

// shown are the attributes that text has, with their short names.
var shown = [][2]string{
	{"error.type", "error"}, {"remora.waited_for", "waited_for"}, {"file.inode", "inode"},
	{"remora.io.size", "bytes"}, {"remora.caller.pid", "pid"}, {"k8s.node.name", "node"},
	{"remora.peer.needed", "needed"}, {"remora.peer.late", "late"},
	{"remora.commit.parts_left_out", "parts_left_out"},
}

func describe(s *telemetry.Span) string {
	text := strings.TrimPrefix(s.Name, "fuse.") + " " + short(s.Duration)
	for _, names := range shown {
		switch value := s.Attributes[names[0]]; value {
		case "", "false":
		case "true":
			text += " " + names[1]
		default:
			text += " " + names[1] + "=" + value
		}
	}
	return text
}

// short rounds to three digits.
func short(d time.Duration) string {
	unit := time.Microsecond
	for d/unit >= 1000 {
		unit *= 10
	}
	return d.Round(unit).String()
}
