package telemetry

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// SamplingMode selects which requests of a volume are exported as spans. The decision is made when
// a request ends, so it can depend on the result.
type SamplingMode uint8

const (
	// SampleEvery keeps every request.
	SampleEvery SamplingMode = iota
	// SampleSlow keeps requests that took at least Sampling.Slow, and unexpected errors.
	SampleSlow
	// SampleRatio keeps a fraction of requests, chosen by trace ID, and unexpected errors.
	SampleRatio
	// SampleOff keeps no requests. Metrics still count every request.
	SampleOff
	// SampleAuto keeps unusually slow requests, one request per operation per second, and
	// unexpected errors.
	SampleAuto
)

// Sampling is the sampling rule of one volume. The zero value keeps every request.
type Sampling struct {
	Mode  SamplingMode
	Slow  time.Duration // for SampleSlow, the minimum duration of a kept request
	Ratio float64       // for SampleRatio, the fraction to keep, from 0 to 1
}

const samplingForms = `"auto", "every", "off", "slow:DURATION" like slow:10ms, or "ratio:SHARE" like ratio:0.01`

// ParseSampling parses the format of Sampling.String: "auto", "every", "off", "slow:10ms" or
// "ratio:0.01".
func ParseSampling(text string) (Sampling, error) {
	bad := func(why string) (Sampling, error) {
		return Sampling{}, fmt.Errorf("sampling %q: %s; use %s", text, why, samplingForms)
	}
	mode, arg, hasArg := strings.Cut(text, ":")
	switch mode {
	case "auto", "every", "off":
		if hasArg {
			return bad("this mode takes no value")
		}
		switch mode {
		case "auto":
			return Sampling{Mode: SampleAuto}, nil
		case "off":
			return Sampling{Mode: SampleOff}, nil
		}
		return Sampling{}, nil
	case "slow":
		d, err := time.ParseDuration(arg)
		if err != nil || d <= 0 {
			return bad("the duration must be positive")
		}
		return Sampling{Mode: SampleSlow, Slow: d}, nil
	case "ratio":
		f, err := strconv.ParseFloat(arg, 64)
		if err != nil || !(f >= 0 && f <= 1) {
			return bad("the ratio must be a number from 0 to 1")
		}
		return Sampling{Mode: SampleRatio, Ratio: f}, nil
	}
	return bad("unknown mode")
}

// String returns the rule in the format that ParseSampling accepts.
func (s Sampling) String() string {
	switch s.Mode {
	case SampleSlow:
		return "slow:" + s.Slow.String()
	case SampleRatio:
		return "ratio:" + strconv.FormatFloat(s.Ratio, 'g', -1, 64)
	case SampleAuto:
		return "auto"
	case SampleOff:
		return "off"
	}
	return "every"
}

// keep reports whether to keep a span of the given trace. It runs on the I/O path. For SampleAuto
// it covers only failures, and type outliers selects the other spans.
func (s *Sampling) keep(traceLo uint64, duration int64, failed bool) bool {
	switch s.Mode {
	case SampleEvery:
		return true
	case SampleAuto:
		return failed
	case SampleSlow:
		return failed || duration >= int64(s.Slow)
	case SampleRatio:
		// The top 53 bits of a uniform random number convert to float64 exactly, so ratio 0 matches
		// no trace and ratio 1 matches all.
		return failed || float64(traceLo>>11) < s.Ratio*math.Exp2(53)
	}
	return false
}

// slowFloor is the minimum duration of a slow request, unless the sampling rule sets its own
// threshold.
const slowFloor = int64(5 * time.Millisecond)

// quota is an approximate per-second rate limiter.
type quota struct{ until, used atomic.Int64 }

func (q *quota) take(now, limit int64) bool {
	if until := q.until.Load(); now >= until && q.until.CompareAndSwap(until, now+int64(time.Second)) {
		q.used.Store(0)
	}
	return q.used.Load() < limit && q.used.Add(1) <= limit
}
