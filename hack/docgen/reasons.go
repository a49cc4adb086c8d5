package main

import (
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

//go:embed reasons.yaml
var reasonDescriptions []byte

// reasonGroup is one table of reasons. Each key of Reasons is a comma-separated list.
type reasonGroup struct {
	Title   string
	Reasons map[string]string
}

// reasonTables renders the descriptions. It fails unless they describe each reported reason once, and
// no other.
func reasonTables(descriptions []byte, reported []string) (string, error) {
	var groups []reasonGroup
	if err := yaml.Unmarshal(descriptions, &groups); err != nil {
		return "", fmt.Errorf("parse reasons.yaml: %w", err)
	}
	var tables, described []string
	for _, g := range groups {
		rows := []string{"## " + g.Title, "", "| reason | meaning and action |", "|---|---|"}
		for _, key := range slices.Sorted(maps.Keys(g.Reasons)) {
			names := strings.Split(key, ", ")
			described = append(described, names...)
			rows = append(rows, fmt.Sprintf("| `%s` | %s |", strings.Join(names, "`, `"), g.Reasons[key]))
		}
		tables = append(tables, strings.Join(rows, "\n"))
	}
	return strings.Join(tables, "\n\n"), compareReasons(described, reported)
}

func compareReasons(described, reported []string) error {
	var errs []error
	for _, name := range reported {
		if !slices.Contains(described, name) {
			errs = append(errs, fmt.Errorf("reason %s has no description; add one to hack/docgen/reasons.yaml", name))
		}
	}
	for i, name := range described {
		if !slices.Contains(reported, name) {
			errs = append(errs, fmt.Errorf("reasons.yaml describes %s, which no code reports", name))
		} else if slices.Contains(described[:i], name) {
			errs = append(errs, fmt.Errorf("reasons.yaml describes %s twice", name))
		}
	}
	return errors.Join(errs...)
}
