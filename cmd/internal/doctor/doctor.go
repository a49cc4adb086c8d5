// Package doctor checks for problems that would keep Remora from working, and suggests a fix for
// each. It changes nothing. This package checks the local machine, and its subpackage cluster
// checks a Kubernetes cluster.
package doctor

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/internal/plain"
)

// Level is the severity of a finding.
type Level = finding.Level

// These are the levels, most severe first.
const (
	Stops = finding.Stops
	Warns = finding.Warns
	Fine  = finding.Fine
)

// Finding is the result of one check.
type Finding = finding.Finding

// ErrStops means that at least one finding has the level Stops.
var ErrStops = errors.New(`what is marked "stops" will not work until it is fixed`)

// ErrUnchecked means that at least one finding is Unchecked.
var ErrUnchecked = errors.New("some checks could not be made, so there may be more problems")

// Report writes the findings in the format "text" or "json". It returns ErrStops if any finding has
// the level Stops, and otherwise ErrUnchecked if a check could not be made.
func Report(w io.Writer, format string, all []Finding) error {
	if err := write(w, format, all); err != nil {
		return err
	}
	for _, f := range all {
		if f.Level == Stops {
			return ErrStops
		}
	}
	if slices.ContainsFunc(all, func(f Finding) bool { return f.Unchecked }) {
		return ErrUnchecked
	}
	return nil
}

func write(w io.Writer, format string, all []Finding) error {
	if format == "json" {
		e := json.NewEncoder(w)
		e.SetIndent("", "  ")
		return e.Encode(all)
	}
	var b strings.Builder
	for _, f := range finding.Group(all) {
		plain.Fprintf(&b, "%-6s %s: %s\n", f.Level, f.About, f.Text)
		if f.Fix != "" {
			plain.Fprintf(&b, "       fix: %s\n", f.Fix)
		}
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// CheckFormat returns an error for a format that Report does not support.
func CheckFormat(format string) error {
	if format != "text" && format != "json" {
		return fmt.Errorf("-o %s: unknown output format; allowed: text, json", format)
	}
	return nil
}
