package suite

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const (
	page    = "e2e/GUARANTEES.md"
	heading = "## In Kubernetes"
)

// guarantee is a row of the table in e2e/GUARANTEES.md.
type guarantee struct {
	text  string
	tests []reference
}

// reference is a test that a guarantee names.
type reference struct {
	pkg  string // the last element of the package's path, or "" for the suite
	name string // "TestX" or "TestX/subtest"
	bold bool
}

// referenceSyntax matches "TestX", "**TestX/subtest**", or "package:", which applies to the tests
// that follow it.
var referenceSyntax = regexp.MustCompile(`(\w+): |(\*\*)?(Test[\w/-]+)`)

func readGuarantees(root string) ([]guarantee, error) {
	text, err := os.ReadFile(filepath.Join(root, page))
	if err != nil {
		return nil, err
	}
	all := parseGuarantees(string(text))
	if len(all) == 0 {
		return nil, fmt.Errorf("%s has no table below %q", page, heading)
	}
	return all, nil
}

func parseGuarantees(text string) (all []guarantee) {
	_, section, _ := strings.Cut(text, heading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	_, rows, _ := strings.Cut(section, "|---|\n")
	for row := range strings.Lines(rows) {
		cells := strings.Split(row, "|")
		if len(cells) < 3 {
			break
		}
		g, pkg := guarantee{text: strings.TrimSpace(cells[1])}, ""
		for _, m := range referenceSyntax.FindAllStringSubmatch(cells[2], -1) {
			if m[1] != "" {
				pkg = m[1]
			} else {
				g.tests = append(g.tests, reference{pkg: pkg, name: m[3], bold: m[2] != ""})
			}
		}
		all = append(all, g)
	}
	return all
}

// InCI returns the tests and subtests of the suite that CI runs: those in bold in
// e2e/GUARANTEES.md.
func InCI(root string) (names []string, err error) {
	all, err := readGuarantees(root)
	for _, g := range all {
		for _, r := range g.tests {
			if r.bold && r.pkg == "" {
				names = append(names, r.name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names), err
}
