package replication_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
)

var (
	seeds = flag.Int("seeds", 4, "number of random histories")
	seed  = flag.Uint64("seed", 0, "run only the history with this seed")
)

// TestCrashes runs random histories with repeated crashes. After a process crash, every
// acknowledged operation must survive. After a power failure, a prefix of the history must survive
// that includes everything fsync acknowledged.
func TestCrashes(t *testing.T) {
	for i := range longtest.Seeds(*seeds) {
		s := uint64(i + 1)
		if *seed != 0 {
			s = *seed
		}
		t.Run(fmt.Sprintf("seed=%d", s), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(s, 0))
			h := replicationtest.NewMemHistory(t, rng)
			defer func() { h.Stop() }()
			for range 6 {
				for range rng.IntN(120) {
					h.Step()
				}
				h.CrashAndCheck()
			}
		})
		if *seed != 0 {
			return
		}
	}
}
