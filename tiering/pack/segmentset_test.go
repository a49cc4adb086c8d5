package pack

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
)

func TestSegmentSetMatchesASetOfNames(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	random := func() (ranges []Segments) {
		for range rng.IntN(6) {
			ranges = append(ranges, Segments{record.Epoch(rng.IntN(2)), rng.Uint32N(20), rng.Uint32N(20)})
		}
		return ranges
	}
	names := func(ranges []Segments) map[Segments]bool {
		all := map[Segments]bool{}
		for _, r := range ranges {
			for n := r.First; n < r.End; n++ {
				all[Segments{r.Epoch, n, n + 1}] = true
			}
		}
		return all
	}
	for range 2000 {
		a, b := random(), random()
		want := names(a)
		for name := range names(b) {
			delete(want, name)
		}
		left := NewSegmentSet(a).Without(NewSegmentSet(b))
		require.Equal(t, want, names(left), "%v without %v", a, b)
		require.EqualValues(t, len(want), left.Len())
	}
}
