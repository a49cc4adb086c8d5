package main

import (
	"maps"
	"strings"
	"time"

	"github.com/remora-storage/remora/e2e/internal/suite"
)

// kubeDurations returns the durations of the Kubernetes tests that have passed. The time that Go
// reports for a test excludes its parallel subtests, so those are added up.
func (r *results) kubeDurations() suite.Durations {
	own, subtests := suite.Durations{}, suite.Durations{}
	for name, test := range r.tests {
		name, inSuite := strings.CutPrefix(name, suite.Dir+".")
		function, _, isSubtest := strings.Cut(name, "/")
		switch took := time.Duration(test.seconds * float64(time.Second)); {
		case !inSuite || test.outcome != passed:
		case isSubtest:
			subtests[function] += took
		default:
			own[function] = took
		}
	}
	for name, took := range own {
		own[name] = max(took, subtests[name], time.Second)
	}
	return own
}

// updateDurations records the durations of a run in the module at root. Other tests keep theirs.
func (r *results) updateDurations(root string) error {
	all, err := suite.ReadDurations(root)
	if err != nil {
		return err
	}
	maps.Copy(all, r.kubeDurations())
	return all.Write(root)
}
