package spec

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// TraceKind is how the I/Os that are traced are chosen.
type TraceKind string

// The kinds of traces.
const (
	TraceAuto  TraceKind = "auto"
	TraceEvery TraceKind = "every"
	TraceSlow  TraceKind = "slow"
	TraceOff   TraceKind = "off"
	TraceRatio TraceKind = "ratio"
)

const (
	traceAllowed = `auto, every, off, ` + slowForms + `, or ` + ratioForm
	slowForms    = `slow (10ms or longer), slow:TIME such as slow:250ms`
	ratioForm    = `ratio:R with R above 0 and at most 1`
)

// SlowByDefault is what "slow" means without a time.
const SlowByDefault = 10 * time.Millisecond

func traceKinds() []string {
	return []string{string(TraceAuto), string(TraceEvery), string(TraceSlow), string(TraceOff), string(TraceRatio)}
}

// Trace is which I/Os of a volume are traced. Parse and String round-trip; the zero Trace is not valid.
type Trace struct {
	Kind TraceKind
	// Ratio is the share of I/Os, above 0 and at most 1, for TraceRatio; otherwise 0.
	Ratio float64
	// Slow is the least time of an I/O that is kept, for TraceSlow; 0 is SlowByDefault.
	Slow time.Duration
}

// ParseTrace reads "auto", "every", "slow", "slow:TIME", "off" or "ratio:R".
func ParseTrace(s string) (Trace, error) {
	switch kind := TraceKind(s); kind {
	case TraceAuto, TraceEvery, TraceSlow, TraceOff:
		return Trace{Kind: kind}, nil
	}
	if text, ok := strings.CutPrefix(s, string(TraceRatio)+":"); ok {
		if r, err := strconv.ParseFloat(text, 64); err == nil && r > 0 && r <= 1 && isDecimal(text) {
			return Trace{Kind: TraceRatio, Ratio: r}, nil
		}
	}
	if text, ok := strings.CutPrefix(s, string(TraceSlow)+":"); ok {
		if d, err := time.ParseDuration(text); err == nil && d > 0 {
			return Trace{Kind: TraceSlow, Slow: d}, nil
		}
	}
	return Trace{}, fmt.Errorf("invalid trace setting %s; allowed: %s", Quote(s), traceAllowed)
}

// isDecimal keeps out the spellings of ParseFloat that nobody means, such as 0x1p-4 and 1_0.
func isDecimal(s string) bool { return strings.Trim(s, "0123456789.e-") == "" }

// traceFix is what to write instead of s; otherwise where s is like nothing.
func traceFix(s, otherwise string) string {
	if strings.HasPrefix(s, string(TraceSlow)+":") {
		return `use a duration with a unit, such as "slow:10ms"`
	}
	return didYouMean(s, traceKinds()[:4], otherwise)
}

// String is what ParseTrace reads.
func (t Trace) String() string {
	switch {
	case t.Kind == TraceRatio:
		return "ratio:" + strconv.FormatFloat(t.Ratio, 'g', -1, 64)
	case t.Slow > 0:
		return "slow:" + t.Slow.String()
	}
	return string(t.Kind)
}
