package top

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/telemetry"
)

// These limit the operations and directories per volume in text output. JSON output is complete.
const opsShown, directoriesShown = 4, 3

// String formats the report as one screen of `remora top`.
func (r Report) String() string {
	var b strings.Builder
	for _, pod := range slices.Sorted(maps.Keys(r.Unanswered)) {
		plain.Fprintf(&b, "pod %s is not responding: %s\n", pod, r.Unanswered[pod])
	}
	for _, v := range r.Volumes {
		v.write(&b)
	}
	if len(r.Slowest) > 0 {
		plain.Fprintf(&b, "\nslowest of the last %v:\n", slowestWindow)
	}
	for _, q := range r.Slowest {
		plain.Fprintf(&b, "  %s\n", q.headline())
	}
	return cmp.Or(b.String(), "no volume is open\n")
}

func (v Volume) write(b *strings.Builder) {
	user := "pod " + v.Pod
	if v.Claim != "" {
		user = "claim " + v.Claim + ", " + user
	}
	plain.Fprintf(b, "%s (%s)  %s\n", v.Volume, user, v.summary())
	for _, f := range v.Findings {
		plain.Fprintf(b, "  ! %s\n", f.Text)
	}
	if f := v.InFlight; f.OldestOp != "" {
		plain.Fprintf(b, "  in flight: %d, the oldest for %s: %s", f.Requests, Short(f.Oldest), f.OldestOp)
		if f.OldestPID != 0 {
			plain.Fprintf(b, " of pid %d", f.OldestPID)
		}
		b.WriteByte('\n')
	}
	for _, errno := range slices.Sorted(maps.Keys(v.Errors)) {
		plain.Fprintf(b, "  failed with %s: %d\n", errno, v.Errors[errno])
	}
	for _, o := range v.Ops[:min(len(v.Ops), opsShown)] {
		plain.Fprintf(b, "  %-11s %8.1f/s  p50 %-7s p99 %-7s usual p99 %s\n",
			o.Op, o.PerSecond, Short(o.P50), Short(o.P99), Short(o.UsualP99))
	}
	for _, d := range v.Directories[:min(len(v.Directories), directoriesShown)] {
		plain.Fprintf(b, "  directory %s: %.1f/s, p99 %s, read %s/s, written %s/s\n",
			cmp.Or(d.Path, d.Directory), d.PerSecond, Short(d.P99), Bytes(d.Read), Bytes(d.Written))
	}
	for _, p := range v.Peers {
		if p.Answers > 0 {
			plain.Fprintf(b, "  peer on %s: replicate p99 %s, its disk %s\n", p.Node, Short(p.P99), Short(p.DiskP99))
		} else if !v.idle() {
			plain.Fprintf(b, "  peer on %s: last response %s ago\n", p.Node, Short(p.Silent))
		}
	}
}

func (v Volume) idle() bool { return len(v.Ops) == 0 && v.InFlight.Requests == 0 }

func (v Volume) summary() string {
	if v.idle() {
		return "idle"
	}
	causes := v.Causes()
	if len(causes) == 0 {
		return "no request has completed"
	}
	for i, c := range causes {
		causes[i] = fmt.Sprintf("%s %.0f%%", c, 100*v.WaitedFor[c])
	}
	return "waits for: " + strings.Join(causes, ", ")
}

// String formats the request and its child spans, one per line.
func (q Request) String() string { return plain.Line(q.headline()) + "\n" + tree(q.Children, "    ") }

func (q Request) headline() string {
	line := fmt.Sprintf("%s %s %s", q.Start.UTC().Format("15:04:05.000Z"), q.Volume, describe(&q.Span))
	if q.Path != "" {
		line += " path=" + q.Path
	}
	if q.Kept {
		line += " trace=" + q.TraceID
	}
	return line
}

func tree(spans []*telemetry.Span, indent string) (text string) {
	for _, s := range spans {
		text += indent + plain.Line(describe(s)) + "\n" + tree(s.Children, indent+"  ")
	}
	return text
}

// shown lists the span attributes that appear in text output, with their short names.
var shown = [][2]string{
	{"error.type", "error"}, {"remora.waited_for", "waited_for"}, {"file.inode", "inode"},
	{"remora.io.size", "bytes"}, {"remora.caller.pid", "pid"}, {"k8s.node.name", "node"}, {"remora.client.pod", "pod"},
	{"remora.peer.needed", "needed"}, {"remora.peer.late", "late"},
	{"remora.commit.parts_left_out", "parts_left_out"}, {"remora.cpu.stalled_ms", "stalled_ms"},
	{"remora.fetch.from_bucket", "from_bucket"},
}

func describe(s *telemetry.Span) string {
	return strings.TrimPrefix(s.Name, "fuse.") + " " + Short(s.Duration) + Attributes(s.Attributes)
}

// Attributes formats the most useful attributes of a span, each preceded by a space.
func Attributes(all map[string]string) (text string) {
	for _, names := range shown {
		switch value := all[names[0]]; value {
		case "", "false":
		case "true":
			text += " " + names[1]
		default:
			text += " " + names[1] + "=" + value
		}
	}
	return text
}

// Short formats a duration with at most three significant digits.
func Short(d time.Duration) string {
	unit := time.Microsecond
	for d/unit >= 1000 {
		unit *= 10
	}
	return d.Round(unit).String()
}

// Bytes formats a size in binary units.
func Bytes(n uint64) string { return status.FormatBytes(n) }
