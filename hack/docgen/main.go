// Command generate writes the tables of docs/metrics.md from what the programs register with Prometheus. `make check` runs it, by
// go generate, and fails where that changes the page.
package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/remora-storage/remora/cluster/controller"
	"github.com/remora-storage/remora/cluster/keeper"
	"github.com/remora-storage/remora/cluster/node"
	"github.com/remora-storage/remora/sidecar"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/bucket/observed"
	"github.com/remora-storage/remora/tiering/cold"
	"github.com/remora-storage/remora/tiering/ship"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/version"
	"github.com/remora-storage/remora/webhook/admission"
)

//go:generate go run . ../../docs/metrics.md

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "hack/docgen:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 1 {
		return errors.New("want one argument, the path of metrics.md")
	}
	page, err := os.ReadFile(args[0])
	if err != nil {
		return err
	}
	all, err := registered()
	if err != nil {
		return err
	}
	text, err := renderTables(string(page), all)
	if err != nil {
		return fmt.Errorf("%s: %w", args[0], err)
	}
	return os.WriteFile(args[0], []byte(text), 0o644)
}

// metric is a row of a table.
type metric struct{ kind, labels, help string }

// registered are all metrics of Remora's programs, by name.
func registered() (map[string]metric, error) {
	r, err := telemetry.New(telemetry.Config{Service: "docs", Registry: prometheus.NewRegistry(), Build: version.Read().Labels(),
		Nodes: func(string) map[uint64]string { return map[uint64]string{1: "node-1"} }})
	if err != nil {
		return nil, err
	}
	v := r.Volume("data", telemetry.Sampling{}) // histograms are there when something was counted
	v.Begin(telemetry.OpRead, 1, 1).End(0)
	v.Part(v.Commit(0, 1, 1, 1, 1, 1, nil), telemetry.Part{Peer: 1})

	kinds := map[string]string{}
	for _, registry := range []*prometheus.Registry{r.Registry(), node.Metrics(), keeper.Metrics(), controller.Metrics()} {
		families, err := registry.Gather()
		if err != nil {
			return nil, err
		}
		for _, f := range families {
			kinds[f.GetName()] = strings.ToLower(f.GetType().String())
		}
	}
	all := map[string]metric{}
	for _, c := range append(append(sidecar.Metrics(), observed.Metrics()...), &cold.Tiers{}, ship.Collector(nil),
		&snapshot.Queues{}, r.Registry(), node.Metrics(), keeper.Metrics(), controller.Metrics(), admission.Metrics()) {
		if err := describe(c, kinds, all); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// description is what Desc.String makes: a Desc cannot be read in another way.
var description = regexp.MustCompile(`^Desc\{fqName: "(\w+)", help: ("(?:[^"\\]|\\.)*"), unit: "[^"]*", constLabels: \{(.*)\}, variableLabels: \{(.*)\}\}$`)

// describe adds the metrics of a collector to all, but for Go's own and the process's.
func describe(c prometheus.Collector, kinds map[string]string, all map[string]metric) error {
	ch := make(chan *prometheus.Desc, 1000)
	c.Describe(ch)
	close(ch)
	for d := range ch {
		m := description.FindStringSubmatch(d.String())
		if m == nil {
			return fmt.Errorf("%s: unrecognized format of prometheus.Desc.String; update the regular expression", d)
		}
		name := m[1]
		if !strings.HasPrefix(name, "remora_") {
			continue
		}
		help, err := strconv.Unquote(m[2])
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		fixed := regexp.MustCompile(`="[^"]*"`).ReplaceAllString(m[3], "")
		all[name] = metric{kind(name, kinds), strings.ReplaceAll(strings.Trim(fixed+","+m[4], ","), ",", ", "), help}
	}
	return nil
}

// kind is a metric's type. One that has no value in a program that does nothing is named by Prometheus' rules, which tell the type.
func kind(name string, known map[string]string) string {
	switch {
	case known[name] != "":
		return known[name]
	case strings.HasSuffix(name, "_total"):
		return "counter"
	case strings.HasSuffix(name, "_duration_seconds"):
		return "histogram"
	}
	return "gauge"
}

var (
	table = regexp.MustCompile(`(?s)<!-- metrics: ([^>]*) -->\n.*?<!-- end -->`)
	named = regexp.MustCompile(`remora_\w*[a-z]`)
)

// fill writes the page's tables. Each has the metrics whose names begin with one of the words that its first line gives.
func renderTables(page string, all map[string]metric) (string, error) {
	mentioned := named.FindAllString(table.ReplaceAllString(page, ""), -1)
	for i, name := range mentioned {
		mentioned[i] = strings.TrimSuffix(strings.TrimSuffix(name, "_bucket"), "_count") // of a histogram
	}
	left := maps.Clone(all)
	text := table.ReplaceAllStringFunc(page, func(old string) string {
		prefixes := table.FindStringSubmatch(old)[1]
		rows := []string{"<!-- metrics: " + prefixes + " -->", "| metric | type | labels | meaning |", "|---|---|---|---|"}
		for _, prefix := range strings.Fields(prefixes) {
			for _, name := range slices.Sorted(maps.Keys(left)) {
				if !strings.HasPrefix(name, prefix) {
					continue
				}
				m := left[name]
				if slices.Contains(mentioned, name) {
					m.help += " [Alert](#alerts)."
				}
				rows = append(rows, fmt.Sprintf("| `%s` | %s | %s | %s |", name, m.kind, m.labels, strings.ReplaceAll(m.help, "|", `\|`)))
				delete(left, name)
			}
		}
		return strings.Join(append(rows, "<!-- end -->"), "\n")
	})
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(left)) {
		errs = append(errs, fmt.Errorf("%s is not in any table; add a prefix of its name to a `<!-- metrics: ` marker", name))
	}
	for _, name := range mentioned {
		if _, ok := all[name]; !ok {
			errs = append(errs, fmt.Errorf("%s: no binary exports this metric", name))
		}
	}
	return text, errors.Join(errs...)
}
