package overview

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/sidecar/status"
)

// Table is one view. Its rows begin with those that need attention.
type Table struct {
	Name, Empty string
	Columns     []string
	Rows        []Row
}

// Row is a row of a Table. It is about a namespace, or one of its mounted volumes, if these are set.
type Row struct {
	Namespace, Volume string
	Bad               bool
	Cells             []Cell
}

// Cell is a text. Cells are ordered by descending Value, and then by Text.
type Cell struct {
	Text  string
	Value float64
}

func text(s string) Cell { return Cell{Text: cmp.Or(s, "-")} }
func count(n int) Cell   { return Cell{strconv.Itoa(n), float64(n)} }
func size(n int64) Cell  { return Cell{status.FormatBytes(uint64(n)), float64(n)} }

func share(part, all int64) Cell {
	if all == 0 {
		return Cell{size(part).Text, 0}
	}
	ratio := float64(part) / float64(all)
	return Cell{fmt.Sprintf("%s (%.0f%%)", size(part).Text, 100*ratio), ratio}
}

func limit(n int64) Cell {
	if n == 0 {
		return Cell{"none", math.Inf(1)}
	}
	return size(n)
}

// Tables returns all views, beginning with the findings.
func (c Cluster) Tables() []Table {
	return slices.Concat([]Table{c.attention()}, c.Capacity.Tables(), c.volumeTables())
}

func (c Cluster) attention() Table {
	t := Table{Name: "attention", Empty: "Nothing needs attention.", Columns: []string{"Level", "About", "Problem", "Fix"}}
	for _, f := range c.Findings {
		t.Rows = append(t.Rows, Row{Namespace: f.Namespace(), Bad: f.Level == finding.Stops,
			Cells: []Cell{text(string(f.Level)), text(f.About), text(f.Text), text(f.Fix)}})
	}
	return t
}

// Tables returns the views of the disks and the teams.
func (c Capacity) Tables() []Table {
	disks := Table{Name: "disks", Empty: "No node reports a disk to you.",
		Columns: []string{"Node", "Disk", "Used", "Free", "Promised", "Capacity", "Full in", "Problem"}}
	for _, d := range c.Disks {
		full := Cell{"-", math.Inf(-1)}
		if d.DaysUntilFull > 0 {
			full = Cell{fmt.Sprintf("%.1f days", d.DaysUntilFull), -d.DaysUntilFull}
		}
		cells := []Cell{share(d.Used, d.Used+d.Free), size(d.Free), share(d.Promised, d.Capacity), limit(d.Capacity), full}
		if d.Path == "" {
			cells = slices.Repeat([]Cell{text("")}, len(cells))
		}
		disks.Rows = append(disks.Rows, Row{Bad: d.Problem != "", Cells: slices.Concat([]Cell{text(d.Node), text(d.Path)}, cells, []Cell{text(d.Problem)})})
	}
	teams := Table{Name: "teams", Empty: "No namespace has a volume.", Columns: []string{"Namespace", "Volumes", "Unhealthy", "Used", "Size", "Budget", "Bucket"}}
	for _, t := range c.Teams {
		teams.Rows = append(teams.Rows, Row{Namespace: t.Namespace, Bad: t.Unhealthy > 0 || t.Budget > 0 && t.Size >= t.Budget,
			Cells: []Cell{text(t.Namespace), count(t.Volumes), count(t.Unhealthy), size(t.Used), share(t.Size, t.Budget), limit(t.Budget), size(t.Bucket)}})
	}
	return []Table{disks.badFirst(), teams.badFirst()}
}

func (c Cluster) volumeTables() []Table {
	volumes := Table{Name: "volumes", Empty: "There are no volumes.",
		Columns: []string{"Volume", "Workload", "Pods", "Class", "State", "Replicas", "Used", "Size"}}
	backups := Table{Name: "backups", Empty: "No volume has data.", Columns: []string{"Volume", "Workload", "State", "Age", "Message"}}
	operations := Table{Name: "operations", Empty: "No operation is running.", Columns: []string{"Volume", "Workload", "Operation"}}
	for _, v := range c.Volumes {
		add := func(t *Table, bad bool, cells ...Cell) {
			row := Row{Namespace: v.Namespace, Bad: bad, Cells: append([]Cell{text(v.Namespace + "/" + cmp.Or(v.Claim, v.Name)), text(v.Workload)}, cells...)}
			if v.Pods > 0 {
				row.Volume = v.Name
			}
			t.Rows = append(t.Rows, row)
		}
		add(&volumes, !v.Healthy, count(v.Pods), text(v.Class), text(v.State), text(v.Copies), share(v.Used, v.Size), size(v.Size))
		if b := v.Backup; b.State != "" {
			age := Cell{"-", math.Inf(1)}
			if d := c.Time.Sub(b.RecoveryPoint).Round(time.Second); !b.RecoveryPoint.IsZero() {
				age = Cell{d.String(), d.Seconds()}
			}
			add(&backups, b.Late, text(b.State), age, text(b.Message))
		}
		if v.Operation != "" {
			add(&operations, false, text(v.Operation))
		}
	}
	return []Table{volumes.badFirst(), backups.badFirst(), operations}
}

func (t Table) badFirst() Table {
	good := slices.DeleteFunc(slices.Clone(t.Rows), func(r Row) bool { return r.Bad })
	t.Rows = append(slices.DeleteFunc(t.Rows, func(r Row) bool { return !r.Bad }), good...)
	return t
}

// Select returns the rows that have all words of a search, ordered by a column if the table has that.
func (t Table) Select(search, column string) Table {
	words := strings.Fields(strings.ToLower(search))
	t.Rows = slices.DeleteFunc(slices.Clone(t.Rows), func(r Row) bool {
		return slices.ContainsFunc(words, func(word string) bool {
			return !strings.Contains(r.Volume, word) &&
				!slices.ContainsFunc(r.Cells, func(c Cell) bool { return strings.Contains(strings.ToLower(c.Text), word) })
		})
	})
	if i := slices.Index(t.Columns, column); i >= 0 {
		slices.SortStableFunc(t.Rows, func(a, b Row) int {
			return cmp.Or(cmp.Compare(b.Cells[i].Value, a.Cells[i].Value), cmp.Compare(a.Cells[i].Text, b.Cells[i].Text))
		})
	}
	return t
}

// format returns the first rows of the table for a terminal.
func (t Table) format(rows int) string {
	if len(t.Rows) == 0 {
		return t.Empty + "\n"
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, strings.ToUpper(strings.Join(t.Columns, "\t")))
	for _, r := range t.Rows[:min(rows, len(t.Rows))] {
		texts := make([]string, len(r.Cells))
		for i, c := range r.Cells {
			texts[i] = plain.Line(c.Text)
		}
		fmt.Fprintln(w, strings.Join(texts, "\t"))
	}
	_ = w.Flush() // a Builder never fails
	if len(t.Rows) > rows {
		fmt.Fprintf(&b, "and %d more %s; -o json has all\n", len(t.Rows)-rows, t.Name)
	}
	return b.String()
}

// String formats all disks and teams.
func (c Capacity) String() string {
	tables := c.Tables()
	return tables[0].format(math.MaxInt) + "\n" + tables[1].format(math.MaxInt)
}

// String formats one screen of kubectl remora top -A.
func (c Cluster) String() string {
	const rows = 5
	var b strings.Builder
	for _, f := range c.Findings[:min(rows, len(c.Findings))] {
		plain.Fprintf(&b, "%-6s %s: %s\n", f.Level, f.About, f.Text)
	}
	if len(c.Findings) == 0 {
		b.WriteString(c.attention().Empty + "\n")
	} else {
		fmt.Fprintf(&b, "findings: %d; kubectl remora doctor has their fixes\n", len(c.Findings))
	}
	for _, t := range c.Tables()[1:] {
		b.WriteString("\n" + t.Name + ":\n" + t.Select("", "Used").badFirst().format(rows))
	}
	return b.String()
}
