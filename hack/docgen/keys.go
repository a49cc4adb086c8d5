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

//go:embed keys.yaml
var keyDescriptions []byte

// keyGroup is one table of labels, annotations, finalizers and taints. A group without a title lists
// names that look like keys in the source code, but that no object has.
type keyGroup struct {
	Title string
	Keys  map[string]struct {
		Kind, Text string
		// Unlisted marks a key that e2e/interface does not find, as one that only the manifests read.
		Unlisted bool
	}
}

// keyTables renders the descriptions. It fails unless they describe each key of the code, and no other.
func keyTables(descriptions []byte, inCode []string) (string, error) {
	var groups []keyGroup
	if err := yaml.Unmarshal(descriptions, &groups); err != nil {
		return "", fmt.Errorf("parse keys.yaml: %w", err)
	}
	var tables, described []string
	var errs []error
	for _, g := range groups {
		rows := []string{"## " + g.Title, "", "| key | kind | meaning |", "|---|---|---|"}
		for _, name := range slices.Sorted(maps.Keys(g.Keys)) {
			key := g.Keys[name]
			if !key.Unlisted && !slices.Contains(inCode, name) {
				errs = append(errs, fmt.Errorf("keys.yaml describes %s, which no code uses", name))
			}
			described, rows = append(described, name), append(rows, fmt.Sprintf("| `remora.dev/%s` | %s | %s |", name, key.Kind, key.Text))
		}
		if g.Title != "" {
			tables = append(tables, strings.Join(rows, "\n"))
		}
	}
	for _, name := range inCode {
		if !slices.Contains(described, name) {
			errs = append(errs, fmt.Errorf("key remora.dev/%s has no description; add one to hack/docgen/keys.yaml", name))
		}
	}
	return strings.Join(tables, "\n\n"), errors.Join(errs...)
}
