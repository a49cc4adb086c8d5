package sidecar

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/webhook/spec"
)

// TestSamplingOf checks that each value of the trace annotation yields the matching sampling rule.
func TestSamplingOf(t *testing.T) {
	for text, want := range map[string]telemetry.Sampling{
		"every": {}, "off": {Mode: telemetry.SampleOff}, "ratio:0.5": {Mode: telemetry.SampleRatio, Ratio: 0.5},
		"auto":       {Mode: telemetry.SampleAuto},
		"slow":       {Mode: telemetry.SampleSlow, Slow: 10 * time.Millisecond},
		"slow:1.5ms": {Mode: telemetry.SampleSlow, Slow: 1500 * time.Microsecond},
	} {
		trace, err := spec.ParseTrace(text)
		require.NoError(t, err)
		got, err := samplingOf(trace)
		require.NoError(t, err)
		require.Equal(t, want, got, text)
	}
}
