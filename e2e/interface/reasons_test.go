package main

import (
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	firstCell  = regexp.MustCompile(`(?m)^\| ([^|]+) \|`)
	quotedName = regexp.MustCompile("`(\\w+)`")
)

// TestReasonsPage checks that the tables in docs/reference/events.md list exactly the
// reasons of the events and conditions in the source.
func TestReasonsPage(t *testing.T) {
	s, err := read("../..")
	require.NoError(t, err)
	reported := list{}
	s.reasons(reported)
	page, err := os.ReadFile("../../docs/reference/events.md")
	require.NoError(t, err)

	documented := map[string]bool{}
	for _, cell := range firstCell.FindAllStringSubmatch(string(page), -1) {
		for _, name := range quotedName.FindAllStringSubmatch(cell[1], -1) {
			documented["reason "+name[1]] = true
		}
	}
	for reason := range reported {
		if !documented[reason] {
			t.Errorf("docs/reference/events.md lacks the %s; describe it in hack/docgen/reasons.yaml, and run go generate ./hack/docgen", reason)
		}
	}
	for reason := range documented {
		if reported[reason] == "" {
			t.Errorf("docs/reference/events.md lists the %s, which no code reports", reason)
		}
	}
}
