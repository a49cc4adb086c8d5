package record

import "unsafe"

// DecodeArena batches the allocations for decoding records with similar lifetimes, such as the
// records of one message. It makes a few large allocations instead of several per record. The
// memory cannot be garbage collected while any of the records is still referenced.
type DecodeArena struct {
	more    int // upper bound on the number of records still to be decoded
	records run[Record]
	muts    run[Mutation]
	ops     run[BlockOp]
	seals   run[Seal]
	bytes   run[byte]
}

// NewDecodeArena returns an arena for the given number of records. Allocations are sized on the
// assumption that later records resemble the first.
func NewDecodeArena(records int) *DecodeArena { return &DecodeArena{more: records} }

// Decode is like the package function Decode but allocates from the arena.
func (m *DecodeArena) Decode(b []byte, sealer Sealer) (*Record, error) {
	r, err := m.decode(b, sealer, nil)
	m.more = max(0, m.more-1)
	return r, err
}

// run is the unused remainder of one allocation.
type run[T any] struct{ left []T }

// runBytes limits how much is allocated ahead. The estimate comes from one record's own header, and
// the other records may need none of the memory.
const runBytes = 32 << 10

// take returns a slice of n zero values without spare capacity. If the run is too short, take
// allocates a new one with space for up to more records.
func (r *run[T]) take(more, n int) []T {
	if n > len(r.left) {
		ahead := min(more, runBytes/(n*int(unsafe.Sizeof(*new(T)))))
		if ahead < 2 {
			return make([]T, n)
		}
		r.left = make([]T, n*ahead)
	}
	part := r.left[:n:n]
	r.left = r.left[n:]
	return part
}
