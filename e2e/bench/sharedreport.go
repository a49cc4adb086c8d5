package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
)

// sharedReport is the result of `bench shared`, as written to the JSON file.
type sharedReport struct {
	Host     Host          `json:"host"`
	Systems  []string      `json:"systems"`
	Versions []string      `json:"versions"` // of GlusterFS and Ceph
	Rounds   int           `json:"rounds"`   // completed rounds
	RTT      time.Duration `json:"rtt"`      // added to the network, in nanoseconds
	Files    int           `json:"files"`
	SizeMiB  int64         `json:"sizeMiB"`
	Took     float64       `json:"seconds"`
	Rows     []sharedRow   `json:"rows"`
}

// sharedRow holds the samples of one workload and number of clients.
type sharedRow struct {
	Title   string               `json:"title"`
	Unit    string               `json:"unit"`
	Clients int                  `json:"clients"`
	Samples map[string][]float64 `json:"samples"` // by system, in round order
}

func (r *sharedReport) add(row sharedRow, system string, value float64) {
	i := slices.IndexFunc(r.Rows, func(old sharedRow) bool { return old.Title == row.Title && old.Clients == row.Clients })
	if i < 0 {
		row.Samples = map[string][]float64{}
		i, r.Rows = len(r.Rows), append(r.Rows, row)
	}
	r.Rows[i].Samples[system] = append(r.Rows[i].Samples[system], value)
}

// write prints the table, and saves the samples in file unless file is empty.
func (r *sharedReport) write(out io.Writer, file string) error {
	if err := r.table(out); err != nil || file == "" {
		return err
	}
	encoded, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return os.WriteFile(file, append(encoded, '\n'), 0o644)
}

func (r *sharedReport) table(out io.Writer) error {
	t := tabwriter.NewWriter(out, 0, 0, 1, ' ', 0)
	// Flush reports write errors.
	line := func(cells []string) { _, _ = fmt.Fprintf(t, "| %s\t|\n", strings.Join(cells, "\t| ")) }
	header := append([]string{"workload", "clients", "unit"}, r.Systems...)
	line(header)
	line(slices.Repeat([]string{"---"}, len(header)))
	for _, row := range r.Rows {
		cells := []string{row.Title, strconv.Itoa(row.Clients), row.Unit}
		for _, system := range r.Systems {
			cells = append(cells, medianAndRange(row.Samples[system]))
		}
		line(cells)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	_, err := fmt.Fprintf(out, "\n%s\n%d rounds, %.0f s in total; median (lowest-highest) of the total of all clients; "+
		"%d small files and %d MiB per measurement; %v added to each round trip\n"+
		"repeated workloads run with warm caches, and the others after drop_caches; files are listed and read through other clients\n",
		strings.Join(append([]string{r.Host.String()}, r.Versions...), "\n"), r.Rounds, r.Took, r.Files, r.SizeMiB, r.RTT)
	return err
}

func medianAndRange(samples []float64) string {
	if len(samples) < 2 {
		return number(median(samples))
	}
	return fmt.Sprintf("%s (%s-%s)", number(median(samples)), number(new(slices.Min(samples))), number(new(slices.Max(samples))))
}
