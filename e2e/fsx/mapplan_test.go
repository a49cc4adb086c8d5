package fsx

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// A mapper is one of several processes that keep the same file mapped. They work in rounds, in which
// each performs one step at the same time. The steps of a round have disjoint byte ranges, mostly in
// the same pages and near the end of the file, so the result does not depend on their order. Every
// process derives all rounds from the seed.
const (
	mappers       = 3
	maxMappedSize = 24 * pageSize
)

type stepKind string

const (
	stepStore     stepKind = "store"
	stepStoreSync stepKind = "store and msync"
	stepRemap     stepKind = "store and remap"
	stepStoreSeek stepKind = "store and seek"
	stepStoreDrop stepKind = "store and drop the cache"
	stepWrite     stepKind = "write"
	stepCopy      stepKind = "copy"
	stepPunch     stepKind = "punch"
	stepZero      stepKind = "zero"
	stepLoad      stepKind = "stat and load"
	// These steps ignore off and n, and change the size of the file to step.size.
	stepTruncate stepKind = "truncate"
	stepAllocate stepKind = "allocate"
	// These steps wait until the file has step.size, and then store to the new part.
	stepAwaitStat stepKind = "await the size with fstat and store"
	stepAwaitSeek stepKind = "await the size with lseek and store"
)

// step is what one mapper does in a round.
type step struct {
	kind   stepKind
	off, n int64
	size   int64
	fill   byte // distinguishes the step's data
}

func (s step) String() string {
	return fmt.Sprintf("%s [%d, %d) size %d fill %d", s.kind, s.off, s.off+s.n, s.size, s.fill)
}

// data returns the bytes that the step writes, none of which is zero.
func (s step) data() []byte {
	b := make([]byte, s.n)
	for i := range b {
		b[i] = 1 + byte((int(s.fill)+i)%255)
	}
	return b
}

// applyTo changes the model as the step changes the file.
func (s step) applyTo(model *content) {
	switch s.kind {
	case stepLoad:
	case stepTruncate, stepAllocate:
		model.truncate(s.size)
	case stepPunch:
		model.zero(s.off, s.off+s.n)
	case stepZero:
		model.zero(s.off, s.off+s.n)
		model.Size = max(model.Size, s.off+s.n)
	default:
		model.write(s.off, s.data())
	}
}

// mapPlan generates the rounds of a seed, and keeps the model of the file after them.
type mapPlan struct {
	r      *rand.Rand
	model  *content
	rounds [][]step
}

// newMapPlan returns the plan of a seed. Its file starts as a hole of the model's size.
func newMapPlan(seed uint64) *mapPlan {
	p := &mapPlan{r: rand.New(rand.NewPCG(seed, 20)), model: newContent()}
	p.model.Size = 100 + p.r.Int64N(3*pageSize)
	return p
}

// next returns the steps of the next round, by mapper, and applies them to the model.
func (p *mapPlan) next() []step {
	var steps []step
	switch size, choice := p.model.Size, p.r.IntN(10); {
	case size > maxMappedSize-4*pageSize || choice == 0 && size > 200:
		steps = p.shrink()
	case choice <= 2:
		steps = p.growAndAwait()
	case choice == 3:
		steps = p.extend()
	default:
		steps = p.within(size, mappers)
	}
	for i := range steps {
		steps[i].fill = byte(p.r.Uint32())
		steps[i].applyTo(p.model)
	}
	p.r.Shuffle(len(steps), func(a, b int) { steps[a], steps[b] = steps[b], steps[a] })
	p.rounds = append(p.rounds, steps)
	return steps
}

// length returns a number of bytes from least up to three pages.
func (p *mapPlan) length(least int64) int64 {
	return least + p.r.Int64N([]int64{30, pageSize, 3*pageSize - least}[p.r.IntN(3)])
}

// ranges divides [from, to), which must have at least n bytes, into n adjacent steps.
func (p *mapPlan) ranges(from, to int64, n int) (steps []step) {
	for left := int64(n); left > 0; left-- {
		length := to - from
		if left > 1 {
			length = 1 + p.r.Int64N(length-left+1)
		}
		steps = append(steps, step{off: from, n: length})
		from += length
	}
	return steps
}

// within returns n steps that change or read the first size bytes.
func (p *mapPlan) within(size int64, n int) []step {
	length := min(p.length(int64(n)), size)
	from := size - length
	if p.r.IntN(3) == 0 {
		from = p.r.Int64N(from + 1)
	}
	kinds := []stepKind{stepStore, stepStore, stepStoreSync, stepRemap, stepRemap, stepStoreSeek, stepStoreSeek,
		stepStoreDrop, stepWrite, stepWrite, stepCopy, stepPunch, stepPunch, stepZero, stepLoad}
	steps := p.ranges(from, from+length, n)
	for i := range steps {
		steps[i].kind = kinds[p.r.IntN(len(kinds))]
	}
	return steps
}

func (p *mapPlan) shrink() []step {
	size := max(100, p.model.Size-p.length(1)*int64(1+p.r.IntN(4)))
	return append(p.within(size, mappers-1), step{kind: stepTruncate, size: size})
}

// growAndAwait grows the file while other mappers wait to store at its old end.
func (p *mapPlan) growAndAwait() []step {
	old := p.model.Size
	size := old + p.length(mappers)
	if p.r.IntN(4) == 0 {
		size += -size & (pageSize - 1)
	}
	grow := step{kind: []stepKind{stepTruncate, stepAllocate}[p.r.IntN(2)], size: size}
	waiting := p.ranges(old, size, 1+p.r.IntN(mappers-1))
	for i := range waiting {
		waiting[i].kind, waiting[i].size = []stepKind{stepAwaitStat, stepAwaitSeek}[p.r.IntN(2)], size
	}
	return slices.Concat([]step{grow}, waiting, p.within(old, mappers-1-len(waiting)))
}

// extend grows the file with data or zeros, possibly after a gap, while other mappers use its old end.
func (p *mapPlan) extend() []step {
	old := p.model.Size
	grow := step{kind: []stepKind{stepWrite, stepCopy, stepZero}[p.r.IntN(3)], off: old, n: p.length(1)}
	if p.r.IntN(2) == 0 {
		grow.off += p.r.Int64N(pageSize)
	}
	return append(p.within(old, mappers-1), grow)
}

// explain adds the last rounds to an error.
func (p *mapPlan) explain(err error) error {
	for i := max(0, len(p.rounds)-6); i < len(p.rounds); i++ {
		err = fmt.Errorf("%w\n  round %d: %v", err, i+1, p.rounds[i])
	}
	return err
}
