package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
)

func alsoNames(variants []variant) (names []string) {
	for _, v := range variants {
		names = append(names, v.name)
	}
	return names
}

// alsoMedians returns the medians of a metric on the sides of -also, by the name of the side.
func (r *Report) alsoMedians(workload, metric string) map[string]*float64 {
	medians := map[string]*float64{}
	for _, name := range r.Also {
		medians[name] = median(values(r.Samples[workload+" "+name], metric))
	}
	return medians
}

// alsoTable writes the medians of the sides of -also beside those of the baseline and the volume.
func (r *Report) alsoTable(out io.Writer) error {
	if len(r.Also) == 0 {
		return nil
	}
	t := tabwriter.NewWriter(out, 0, 0, 1, ' ', 0)
	// Flush reports write errors.
	line := func(cells []string) { _, _ = fmt.Fprintf(t, "| %s\t|\n", strings.Join(cells, "\t| ")) }
	head := append([]string{"", "what", "unit", r.Sides[0], r.Sides[1]}, r.Also...)
	_, _ = fmt.Fprintln(t)
	line(head)
	line(slices.Repeat([]string{"---"}, len(head)))
	for _, row := range r.Rows {
		cells := []string{row.Workload, row.Title, row.Unit, number(row.Medians[0]), number(row.Medians[1])}
		for _, name := range r.Also {
			cells = append(cells, number(row.Also[name]))
		}
		line(cells)
	}
	return t.Flush()
}
