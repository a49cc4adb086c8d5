// Package trend decides whether a series of measurements has leveled off.
package trend

import (
	"fmt"
	"slices"
)

// Series holds measurements that were taken at regular intervals.
type Series []float64

// Medians returns the median of each third of the series, which must have at least three values. Unlike
// single values, medians ignore the rise and fall of garbage collection, checkpoints and retention.
func (s Series) Medians() (thirds [3]float64) {
	for i := range thirds {
		part := slices.Sorted(slices.Values(s[i*len(s)/3 : (i+1)*len(s)/3]))
		thirds[i] = part[len(part)/2]
	}
	return thirds
}

// Level returns an error if the last third exceeds the second by more than a tenth, and by more than
// noise. The first third is the warm-up.
func (s Series) Level(noise float64) error {
	if len(s) < 3 {
		return fmt.Errorf("only %d measurements", len(s))
	}
	if m := s.Medians(); m[2]-m[1] > max(m[1]/10, noise) {
		return fmt.Errorf("still grows: the medians of the thirds are %.1f", m)
	}
	return nil
}

// Changes returns how often a measurement differs from the previous one.
func (s Series) Changes() int { return max(0, len(slices.Compact(slices.Clone(s)))-1) }
