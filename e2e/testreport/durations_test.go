package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/internal/suite"
)

func TestKubeDurations(t *testing.T) {
	r := &results{tests: map[string]*result{
		"e2e/kube.TestSerial":     {outcome: passed, seconds: 30},
		"e2e/kube.TestSerial/a":   {outcome: passed, seconds: 20},
		"e2e/kube.TestParallel":   {outcome: passed},
		"e2e/kube.TestParallel/a": {outcome: passed, seconds: 20},
		"e2e/kube.TestParallel/b": {outcome: passed, seconds: 25},
		"e2e/kube.TestFailed":     {outcome: failed, seconds: 300},
		"e2e/kube.TestFailed/a":   {outcome: passed, seconds: 20},
		"e2e.TestElsewhere":       {outcome: passed, seconds: 5},
	}}
	require.Equal(t, suite.Durations{"TestSerial": 30 * time.Second, "TestParallel": 45 * time.Second}, r.kubeDurations())
}
