// Command docgen generates the manual's reference tables:
//
//   - docs/reference/metrics.md, from the metrics that Remora's binaries register with Prometheus
//   - the event reasons in docs/reference/events.md, from the source code and reasons.yaml
//   - docs/reference/defaults.md, from the binaries' flags and the chart's values.yaml
//   - the table in docs/reference/operations.md, from package volume
//   - docs/reference/resources.md, from the CRDs
//   - docs/reference/labels-and-annotations.md, from the source code and keys.yaml
//   - docs/reference/commands.md, from the binaries' help
//
// `make check` runs it through go generate, and fails if a page changes.
package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/remora-storage/remora/volume"
)

//go:generate go run . ../..

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "hack/docgen:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 1 {
		return errors.New("want one argument, the root of the repository")
	}
	root := args[0]
	metrics, err := registered()
	if err != nil {
		return err
	}
	var from sources
	if from.values, err = os.ReadFile(filepath.Join(root, "manifests/chart/values.yaml")); err != nil {
		return err
	}
	if from.listing, err = listInterface(root); err != nil {
		return err
	}
	if from.crds, err = os.ReadFile(filepath.Join(root, "manifests/chart/crds/remora.yaml")); err != nil {
		return err
	}
	if from.commands, err = listCommands(root); err != nil {
		return err
	}
	return errors.Join(
		rewrite(filepath.Join(root, "docs/reference/resources.md"), from.render),
		rewrite(filepath.Join(root, "docs/reference/labels-and-annotations.md"), from.render),
		rewrite(filepath.Join(root, "docs/reference/commands.md"), from.render),
		rewrite(filepath.Join(root, "docs/reference/metrics.md"), func(page string) (string, error) { return renderTables(page, metrics) }),
		rewrite(filepath.Join(root, "docs/reference/events.md"), from.render),
		rewrite(filepath.Join(root, "docs/reference/operations.md"), from.render),
		rewrite(filepath.Join(root, "docs/reference/defaults.md"), from.render))
}

// rewrite replaces a page by the result of render, unless render fails.
func rewrite(path string, render func(page string) (string, error)) error {
	page, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	text, err := render(string(page))
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return os.WriteFile(path, []byte(text), 0o644)
}

// sources are the inputs of the tables, apart from those of metrics.
type sources struct {
	listing  listing
	values   []byte // the chart's values.yaml
	crds     []byte // the chart's CRDs
	commands []command
}

// generated matches a marker with its kind and argument, and the generated text that follows it.
var generated = regexp.MustCompile(`(?s)(<!-- (reasons|values|flags|operations|fields|keys|commands)(?:: ([^>]*))? -->)\n.*?<!-- end -->`)

// render regenerates the text between each marker of a page and the next `<!-- end -->`.
func (s sources) render(page string) (string, error) {
	var errs []error
	text := generated.ReplaceAllStringFunc(page, func(old string) string {
		m := generated.FindStringSubmatch(old)
		table, err := s.table(m[2], m[3])
		errs = append(errs, err)
		return m[1] + "\n" + table + "\n<!-- end -->"
	})
	if len(errs) == 0 {
		return "", errors.New("the page has no marker for a generated table")
	}
	return text, errors.Join(errs...)
}

func (s sources) table(kind, argument string) (string, error) {
	switch kind {
	case "reasons":
		return reasonTables(reasonDescriptions, s.listing.reasons())
	case "operations":
		return operationTable(), nil
	case "fields":
		return fieldTables(s.crds, argument)
	case "keys":
		return keyTables(keyDescriptions, s.listing.keys())
	case "commands":
		return commandTable(s.commands, argument)
	case "values":
		return valueTable(s.values)
	}
	return flagTable(s.listing, argument)
}

// operationTable shows which requests a volume admits in each state.
func operationTable() string {
	var lines []string
	for i, row := range volume.Matrix() {
		if lines = append(lines, "| "+strings.Join(row, " | ")+" |"); i == 0 {
			lines = append(lines, strings.Repeat("|---", len(row))+"|")
		}
	}
	return strings.Join(lines, "\n")
}
