package faulty_test

import (
	"flag"
	"testing"
	"testing/synctest"

	"github.com/remora-storage/remora/internal/buckettest"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
)

var seeds = flag.Uint64("seeds", 30, "number of random fault sequences to run")

func TestConformance(t *testing.T) { buckettest.Run(t, faulty.New()) }

// TestRequestsFail injects transient errors and lost responses, and checks that retries hide them
// from the caller.
func TestRequestsFail(t *testing.T) {
	for seed := range longtest.Seeds(*seeds) {
		synctest.Test(t, func(t *testing.T) {
			t.Logf("seed %d", seed)
			end := faulty.New()
			end.Fail(faulty.Faults{Seed: seed, Passing: 0.2, Lost: 0.2, Late: 0.1})
			buckettest.Promises(t, end)
		})
	}
}
