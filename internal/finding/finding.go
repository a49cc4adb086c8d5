// Package finding defines the results of the checks that the doctor commands run.
package finding

import (
	"slices"
	"strings"
)

// Level is the severity of a finding.
type Level string

// These are the levels, most severe first.
const (
	Stops Level = "stops" // volumes do not work
	Warns Level = "warns" // volumes work, but there is a risk
	Fine  Level = "ok"
)

// Finding is the result of one check.
type Finding struct {
	Level Level  `json:"level"`
	About string `json:"about"`
	Text  string `json:"text"`
	// Fix is a command to run or a change to make. It is empty if no action is needed.
	Fix string `json:"fix,omitempty"`
	// Cause is the subject of another finding, such as "node n3", if this one follows from it.
	Cause string `json:"cause,omitempty"`
	// Unchecked means that the check could not be made.
	Unchecked bool `json:"unchecked,omitempty"`
}

// Namespace returns the namespace of the object that the finding is about, or "" if that has none. About
// names such an object as NAMESPACE/NAME.
func (f Finding) Namespace() string {
	before, _, namespaced := strings.Cut(f.About, "/")
	if !namespaced {
		return ""
	}
	return before[strings.LastIndexByte(before, ' ')+1:]
}

// BySeverity orders findings with the most severe first.
func BySeverity(a, b Finding) int {
	order := []Level{Stops, Warns, Fine}
	return slices.Index(order, a.Level) - slices.Index(order, b.Level)
}
