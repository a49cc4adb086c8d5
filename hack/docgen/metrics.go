package main

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/remora-storage/remora/tiering/bucket/server"
	"github.com/remora-storage/remora/tiering/scrub"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/remora-storage/remora/internal/cluster/controller"
	"github.com/remora-storage/remora/internal/cluster/keeper"
	"github.com/remora-storage/remora/internal/cluster/node"
	"github.com/remora-storage/remora/internal/version"
	"github.com/remora-storage/remora/sidecar"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/bucket/observed"
	"github.com/remora-storage/remora/tiering/cold"
	"github.com/remora-storage/remora/tiering/ship"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/webhook/admission"
)

// metric is one row in a table of metrics.
type metric struct{ kind, labels, help string }

// registered returns the metrics of all Remora binaries, by name.
func registered() (map[string]metric, error) {
	r, err := telemetry.New(telemetry.Config{Service: "docs", Registry: prometheus.NewRegistry(), Build: version.Read().Labels(),
		Nodes: func(string) map[uint64]string { return map[uint64]string{1: "node-1"} }})
	if err != nil {
		return nil, err
	}
	// Record one sample, because a histogram is only gathered once it has data.
	v := r.Volume("data", telemetry.Sampling{})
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
	for _, c := range append(slices.Concat(sidecar.Metrics(), observed.Metrics(), server.Metrics()), &cold.Tiers{}, ship.Collector(nil),
		&snapshot.Queues{}, &scrub.Scrubbers{}, r.Registry(), node.Metrics(), keeper.Metrics(), controller.Metrics(), admission.Metrics()) {
		if err := describe(c, kinds, all); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// description parses the output of Desc.String, which is the only way to read a prometheus.Desc.
var description = regexp.MustCompile(`^Desc\{fqName: "(\w+)", help: ("(?:[^"\\]|\\.)*"), unit: "[^"]*", constLabels: \{(.*)\}, variableLabels: \{(.*)\}\}$`)

// describe adds a collector's metrics to all. It skips the Go runtime and process metrics.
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

// kind returns the type of a metric. For a metric that has no samples in an idle process, kind
// infers the type from the Prometheus naming conventions.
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

// renderTables regenerates the tables in the page. Each table lists the metrics whose names start
// with one of the prefixes in the table's `<!-- metrics: ... -->` marker.
func renderTables(page string, all map[string]metric) (string, error) {
	mentioned := named.FindAllString(table.ReplaceAllString(page, ""), -1)
	for i, name := range mentioned {
		// Map the series of a histogram to the metric name.
		mentioned[i] = strings.TrimSuffix(strings.TrimSuffix(name, "_bucket"), "_count")
	}
	left := maps.Clone(all)
	text := table.ReplaceAllStringFunc(page, func(old string) string {
		prefixes := table.FindStringSubmatch(old)[1]
		rows := []string{"<!-- metrics: " + prefixes + " -->", "| metric | type | labels | meaning |", "|---|---|---|---|"}
		for prefix := range strings.FieldsSeq(prefixes) {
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
