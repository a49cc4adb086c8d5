package pack

import (
	"cmp"
	"slices"
)

// SegmentSet is a set of log segments, as sorted ranges that are neither empty nor overlapping. Its
// operations avoid comparing all pairs of ranges, because a catalog can have very many.
type SegmentSet []Segments

// NewSegmentSet returns the union of the ranges.
func NewSegmentSet(ranges []Segments) (set SegmentSet) {
	byStart := func(a, b Segments) int { return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.First, b.First)) }
	for _, s := range slices.SortedFunc(slices.Values(ranges), byStart) {
		switch last := len(set) - 1; {
		case s.First >= s.End:
		case last >= 0 && set[last].Epoch == s.Epoch && s.First < set[last].End:
			set[last].End = max(set[last].End, s.End)
		default:
			set = append(set, s)
		}
	}
	return set
}

// Len returns the number of segments.
func (set SegmentSet) Len() (n int64) {
	for _, s := range set {
		n += span(s.First, s.End)
	}
	return n
}

// Without returns the segments that are not in other.
func (set SegmentSet) Without(other SegmentSet) (left SegmentSet) {
	for _, s := range set {
		for _, o := range other.from(s) {
			if o.Epoch != s.Epoch || o.First >= s.End {
				break
			}
			if s.First < o.First {
				left = append(left, Segments{s.Epoch, s.First, o.First})
			}
			s.First = o.End
		}
		if s.First < s.End {
			left = append(left, s)
		}
	}
	return left
}

// overlaps reports whether the set has a segment of s.
func (set SegmentSet) overlaps(s Segments) bool {
	rest := set.from(s)
	return len(rest) > 0 && rest[0].Epoch == s.Epoch && rest[0].First < s.End
}

// from returns the ranges that end after the start of s.
func (set SegmentSet) from(s Segments) SegmentSet {
	i, _ := slices.BinarySearchFunc(set, s, func(o, s Segments) int {
		return cmp.Or(cmp.Compare(o.Epoch, s.Epoch), cmp.Compare(o.End-1, s.First))
	})
	return set[i:]
}

// span returns the length of the range [first, end).
func span(first, end uint32) int64 { return max(int64(end)-int64(first), 0) }
