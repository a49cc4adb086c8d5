package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"text/tabwriter"
	"time"
)

// Report is the result of a run, as written to the JSON file.
type Report struct {
	Started time.Time `json:"started"`
	Took    float64   `json:"seconds"`
	Command []string  `json:"command"`
	Host    Host      `json:"host"`
	Rounds  int       `json:"rounds"`
	Seconds float64   `json:"secondsPerMeasurement"`
	Cache   string    `json:"pageCache"`
	Sides   [2]string `json:"sides"`
	Also    []string  `json:"also,omitempty"` // names of the sides of -also
	// Memory holds the sidecar's RSS before any load (idle_mib) and after all workloads
	// (after_mib). The keys with "anonymous" exclude the pages of the binary.
	Memory   map[string]float64 `json:"sidecarMemory"`
	Rows     []Result           `json:"rows"` // rows of the result table
	Requests []RequestRow       `json:"requestsPerOperation"`
	// Samples holds the raw samples in round order, keyed by "workload side". It includes metrics
	// that the table omits.
	Samples  map[string][]sample `json:"samples"`
	Failures []string            `json:"failures"`

	workloads []workload
	minRatio  float64 // goal for every ratio; 0 if the ratios depend on the machine
}

// Result is one row of the table: the median of each side over all rounds, and the ratio of those
// medians. A value is null if the side has no such metric.
type Result struct {
	Workload string              `json:"workload"`
	Metric   string              `json:"metric"`
	Title    string              `json:"title"`
	Unit     string              `json:"unit"`
	Medians  [2]*float64         `json:"medians"`         // baseline, volume
	Ratio    *float64            `json:"ratio"`           // volume / baseline
	Floor    *float64            `json:"floor"`           // median of the -floor side
	Files    *float64            `json:"files,omitempty"` // median of the filesystem-mode side of -mode block
	Also     map[string]*float64 `json:"also,omitempty"`  // medians of the sides of -also
	Low      *float64            `json:"lowestRatio"`
	High     *float64            `json:"highestRatio"` // Low and High bound the per-round ratios
	Goal     float64             `json:"goal"`         // minimum ratio; 0 means no goal
	Most     float64             `json:"most"`         // maximum value for the volume; 0 means no limit
}

func (r *Report) add(workload, side string, got sample) {
	r.Samples[workload+" "+side] = append(r.Samples[workload+" "+side], got)
}

// finish computes the rows from the samples.
func (r *Report) finish() {
	r.Took = time.Since(r.Started).Seconds()
	for _, w := range r.workloads {
		plain, remora := r.Samples[w.name+" "+r.Sides[0]], r.Samples[w.name+" "+r.Sides[1]]
		for _, row := range w.rows {
			result := Result{
				Workload: w.name, Metric: row.metric, Title: row.title, Unit: row.unit, Most: row.limit,
			}
			if r.minRatio > 0 {
				result.Goal, result.Most = r.minRatio, 0
				if row.volumeOnly {
					result.Goal = 0
				}
			}
			result.Medians[1] = median(values(remora, row.metric))
			if !row.volumeOnly {
				result.Medians[0] = median(values(plain, row.metric))
				result.compare(values(plain, row.metric), values(remora, row.metric))
			}
			result.Floor = median(values(r.Samples[w.name+" floor"], row.metric))
			result.Files = median(values(r.Samples[w.name+" files"], row.metric))
			result.Also = r.alsoMedians(w.name, row.metric)
			if result.Medians[0] != nil || result.Medians[1] != nil {
				r.Rows = append(r.Rows, result)
			}
		}
	}
	r.addApplicationsMean()
}

// compare sets the ratio of the medians and the range of the per-round ratios.
func (r *Result) compare(plain, remora []float64) {
	if r.Medians[0] == nil || r.Medians[1] == nil || *r.Medians[0] == 0 {
		return
	}
	ratio := *r.Medians[1] / *r.Medians[0]
	r.Ratio = &ratio
	var ratios []float64
	for i := range min(len(plain), len(remora)) {
		if plain[i] > 0 {
			ratios = append(ratios, remora[i]/plain[i])
		}
	}
	low, high := slices.Min(ratios), slices.Max(ratios)
	r.Low, r.High = &low, &high
}

func values(samples []sample, metric string) []float64 {
	var values []float64
	for _, s := range samples {
		if v, ok := s[metric]; ok {
			values = append(values, v)
		}
	}
	return values
}

// median returns the median of values, or nil if there are none.
func median(values []float64) *float64 {
	if len(values) == 0 {
		return nil
	}
	sorted := slices.Sorted(slices.Values(values))
	m := (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
	return &m
}

func (r *Report) write(cfg Config) error {
	if err := r.table(cfg.Out); err != nil || cfg.JSON == "" {
		return err
	}
	out, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(cfg.JSON), 0o755); err != nil {
		return err
	}
	return os.WriteFile(cfg.JSON, append(out, '\n'), 0o644)
}

// table writes the report as Markdown tables, aligned so that they are readable in a terminal.
func (r *Report) table(out io.Writer) error {
	t := tabwriter.NewWriter(out, 0, 0, 1, ' ', 0)
	columns, third := 9, "floor"
	if slices.ContainsFunc(r.Rows, func(row Result) bool { return row.Floor != nil }) {
		columns = 11
	}
	if slices.ContainsFunc(r.Rows, func(row Result) bool { return row.Files != nil }) {
		columns, third = 11, "files"
	}
	line := func(cells ...string) {
		for _, cell := range cells[:columns] {
			_, _ = fmt.Fprintf(t, "| %s\t", cell) // Flush reports write errors
		}
		_, _ = fmt.Fprintln(t, "|")
	}
	line("", "what", "unit", r.Sides[0], r.Sides[1], "ratio", "rounds", "goal", "met", third, "its ratio")
	line(slices.Repeat([]string{"---"}, 11)...)
	for _, row := range r.Rows {
		spread := ""
		if row.Low != nil && r.Rounds > 1 {
			spread = fmt.Sprintf("%.2f-%.2f", *row.Low, *row.High)
		}
		goal, met := row.verdict()
		line(row.Workload, row.Title, row.Unit, number(row.Medians[0]), number(row.Medians[1]), ratio(row.Ratio), spread, goal, met,
			number(cmp.Or(row.Floor, row.Files)), ratio(row.thirdRatio()))
	}
	for _, when := range []string{"idle", "after"} {
		if v, ok := r.Memory[when+"_mib"]; ok {
			title := map[string]string{"idle": "memory of an idle sidecar (RSS)", "after": "  RSS after all workloads"}[when]
			if n := r.Memory["processes"]; n > 1 {
				title = fmt.Sprintf("%s, sum of %.0f processes", title, n)
			}
			line("memory", title, "MiB", "", number(&v), "", "", "", "", "", "")
		}
	}
	if err := t.Flush(); err != nil {
		return err
	}
	if err := r.alsoTable(out); err != nil {
		return err
	}
	if err := r.requestTable(out); err != nil {
		return err
	}
	_, err := fmt.Fprintf(out, "\n%s\n%d rounds, medians; %.0f s per timed measurement, %.0f s in total; %s\n",
		r.Host, r.Rounds, r.Seconds, r.Took, r.Cache)
	return err
}

// thirdRatio returns the ratio of the third side (floor or files) to the baseline. The floor's
// ratio is an upper bound for any FUSE daemon of this design.
func (r *Result) thirdRatio() *float64 {
	third := cmp.Or(r.Floor, r.Files)
	if third == nil || r.Medians[0] == nil || *r.Medians[0] == 0 {
		return nil
	}
	q := *third / *r.Medians[0]
	return &q
}

// verdict returns the row's goal and whether it was met, formatted for the table.
func (r *Result) verdict() (goal, met string) {
	ok := false
	switch {
	case r.Goal > 0:
		goal, ok = fmt.Sprintf(">= %.2f", r.Goal), r.Ratio != nil && *r.Ratio >= r.Goal
	case r.Most > 0:
		goal, ok = "<= "+strconv.FormatFloat(r.Most, 'f', -1, 64), r.Medians[1] != nil && *r.Medians[1] <= r.Most
	default:
		return "", ""
	}
	if ok {
		return goal, "yes"
	}
	return goal, "no"
}

// missed returns an error that names each row that has missed its goal.
func (r *Report) missed() error {
	var errs []error
	for _, row := range r.Rows {
		if goal, met := row.verdict(); met == "no" {
			errs = append(errs, fmt.Errorf("%s %s: missed the goal %s", row.Workload, row.Metric, goal))
		}
	}
	return errors.Join(errs...)
}

// requestTable writes the second table, which shows the FUSE requests per application operation.
func (r *Report) requestTable(out io.Writer) error {
	if len(r.Requests) == 0 {
		return nil
	}
	t := tabwriter.NewWriter(out, 0, 0, 1, ' ', 0)
	// Flush reports write errors.
	_, _ = fmt.Fprint(t, "\n| operation of an application\t| requests\t| which\t|\n| ---\t| ---\t| ---\t|\n")
	for _, row := range r.Requests {
		_, _ = fmt.Fprintf(t, "| %s\t| %.2f\t| %s\t|\n", row.Operation, row.Requests, row.breakdown())
	}
	return t.Flush()
}

func number(v *float64) string {
	switch {
	case v == nil:
		return ""
	case *v >= 100:
		return strconv.FormatFloat(*v, 'f', 0, 64)
	case *v < 10:
		return strconv.FormatFloat(*v, 'f', 2, 64)
	}
	return strconv.FormatFloat(*v, 'f', 1, 64)
}

func ratio(v *float64) string {
	if v == nil {
		return ""
	}
	return strconv.FormatFloat(*v, 'f', 2, 64)
}
