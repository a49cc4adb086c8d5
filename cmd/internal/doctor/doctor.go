// Package doctor looks for what would stop Remora before somebody meets it: on this machine, and in cmd/internal/doctor/cluster in a Kubernetes. Each finding says
// what to do about it. It changes nothing.
package doctor

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
)

// Level says how bad a finding is.
type Level string

// The levels, the worst first.
const (
	Stops Level = "stops" // volumes do not work
	Warns Level = "warns" // they do, and somebody will be surprised
	Fine  Level = "ok"
)

// Finding is the answer to one question.
type Finding struct {
	Level Level  `json:"level"`
	About string `json:"about"`
	Text  string `json:"text"`
	// Fix is a command, or what to change. It is empty where nothing has to be done.
	Fix string `json:"fix,omitempty"`
}

// ErrStops: at least one finding stops Remora.
var ErrStops = errors.New("volumes will not work until the findings marked \"stops\" are fixed")

// Report writes findings as text for people or, with format json, for programs. It returns ErrStops if one of them stops Remora.
func Report(w io.Writer, format string, all []Finding) error {
	if err := write(w, format, all); err != nil {
		return err
	}
	for _, f := range all {
		if f.Level == Stops {
			return ErrStops
		}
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
	for _, f := range all {
		fmt.Fprintf(&b, "%-6s %s: %s\n", f.Level, f.About, f.Text)
		if f.Fix != "" {
			fmt.Fprintf(&b, "       fix: %s\n", f.Fix)
		}
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// CheckFormat refuses a format that Report does not know.
func CheckFormat(format string) error {
	if format != "text" && format != "json" {
		return fmt.Errorf("-o %s: unknown output format; allowed: text, json", format)
	}
	return nil
}
