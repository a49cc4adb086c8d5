package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
)

// usage is the time that the tests of a package took, in seconds. It excludes compiling and linking.
type usage struct {
	wall float64
	cpu  float64 // 0 unless hack/scripts/timed ran the tests
}

// plus adds the time that an event of the package reports.
func (u usage) plus(e event) usage {
	var user, system float64
	if _, err := fmt.Sscanf(e.Output, "CPU seconds: %f user, %f system", &user, &system); err == nil {
		u.cpu += user + system
	}
	u.wall += e.Elapsed
	return u
}

// writeUsage prints a table of the n slowest packages.
func writeUsage(out io.Writer, packages map[string]usage, n int) {
	names := slices.SortedFunc(maps.Keys(packages), func(a, b string) int {
		return cmp.Or(cmp.Compare(packages[b].wall, packages[a].wall), cmp.Compare(a, b))
	})
	fmt.Fprintln(out, "wall (s)  CPU (s)  package")
	for _, name := range names[:min(n, len(names))] {
		u, cpu := packages[name], "-"
		if u.cpu > 0 {
			cpu = fmt.Sprintf("%.1f", u.cpu)
		}
		if u.wall > 0 {
			fmt.Fprintf(out, "%8.1f %8s  %s\n", u.wall, cpu, name)
		}
	}
}
