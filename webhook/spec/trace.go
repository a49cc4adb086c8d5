package spec

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// TraceKind is the sampling strategy that selects which I/O requests are traced.
type TraceKind string

// The sampling strategies.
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

// SlowByDefault is the latency threshold of "slow" without an explicit duration.
const SlowByDefault = 10 * time.Millisecond

func traceKinds() []string {
	return []string{string(TraceAuto), string(TraceEvery), string(TraceSlow), string(TraceOff), string(TraceRatio)}
}

// Trace selects which I/O requests of a volume are traced. ParseTrace and String round-trip. The
// zero Trace is invalid.
type Trace struct {
	Kind TraceKind
	// Ratio is the fraction of requests traced for TraceRatio, above 0 and at most 1. It is 0 for
	// other kinds.
	Ratio float64
	// Slow is the minimum duration of a traced request for TraceSlow. Zero means SlowByDefault.
	Slow time.Duration
}

// ParseTrace parses "auto", "every", "slow", "slow:TIME", "off" or "ratio:R".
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

// isDecimal rejects unusual number formats that ParseFloat accepts, such as 0x1p-4 and 1_0.
func isDecimal(s string) bool { return strings.Trim(s, "0123456789.e-") == "" }

// traceFix suggests a replacement for the invalid trace setting s. It returns otherwise if no valid
// setting is similar.
func traceFix(s, otherwise string) string {
	if strings.HasPrefix(s, string(TraceSlow)+":") {
		return `use a duration with a unit, such as "slow:10ms"`
	}
	return didYouMean(s, traceKinds()[:4], otherwise)
}

// String returns the setting in the format that ParseTrace accepts.
func (t Trace) String() string {
	switch {
	case t.Kind == TraceRatio:
		return "ratio:" + strconv.FormatFloat(t.Ratio, 'g', -1, 64)
	case t.Slow > 0:
		return "slow:" + t.Slow.String()
	}
	return string(t.Kind)
}
