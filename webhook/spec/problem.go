package spec

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Problem is a validation error that a user must fix. It prints as one line.
type Problem struct {
	// Key is the annotation or field, spelled as the user wrote it.
	Key string
	// Value is the offending value. HasValue distinguishes an empty value from a missing one.
	Value    string
	HasValue bool
	// What describes the problem, Allowed lists the valid values, and Fix says how to correct it.
	What, Allowed, Fix string
}

// Error implements the error interface.
func (p Problem) Error() string { return p.String() }

// String formats the problem as "KEY: VALUE: WHAT; allowed: ALLOWED; fix: FIX".
func (p Problem) String() string {
	var b strings.Builder
	b.WriteString(oneLine(p.Key))
	if p.HasValue {
		b.WriteString(": " + Quote(p.Value))
	}
	b.WriteString(": " + p.What)
	if p.Allowed != "" {
		b.WriteString("; allowed: " + p.Allowed)
	}
	if p.Fix != "" {
		b.WriteString("; fix: " + p.Fix)
	}
	return b.String()
}

// Quote quotes a value for a message. The result is a single line, and long values are truncated.
func Quote(s string) string {
	const limit = 120
	if len(s) <= limit {
		return strconv.Quote(s)
	}
	cut := limit
	for cut > 0 && !utf8.RuneStart(s[cut]) {
		cut--
	}
	return strconv.Quote(s[:cut]) + fmt.Sprintf("... (%d bytes)", len(s))
}

// oneLine returns s unchanged if it is safe to print on one line, and quoted otherwise.
func oneLine(s string) string {
	quoted := Quote(s)
	if plain := quoted[1 : len(quoted)-1]; plain == s {
		return s
	}
	return quoted
}

// Nearest returns the candidate that s is most likely a misspelling of, or "" if none is close.
func Nearest(s string, candidates []string) string {
	if len(s) > 256 || len(candidates) > MaxVolumes {
		return ""
	}
	best, bestDistance := "", len(s)/3+2
	for _, c := range candidates {
		if d := distance(strings.ToLower(s), strings.ToLower(c)); d < bestDistance {
			best, bestDistance = c, d
		}
	}
	return best
}

// distance returns the Levenshtein distance: the minimum number of bytes to insert, remove or
// replace.
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := 1; i <= len(a); i++ {
		diagonal := row[0]
		row[0] = i
		for j := 1; j <= len(b); j++ {
			cost := diagonal
			if a[i-1] != b[j-1] {
				cost = 1 + min(diagonal, row[j], row[j-1])
			}
			diagonal, row[j] = row[j], cost
		}
	}
	return row[len(b)]
}
