// Package sharedbuf reuses the memory of large records, which the file system, the log and the send
// queues share. Allocating it for each write would take a quarter of the write's CPU time.
//
// A Buffer counts its references. Whoever reads the memory after the call that passed it has returned
// must call Retain, and Release afterward. A missing Release is harmless, because the garbage collector
// then frees the memory. A missing Retain corrupts data, so tests share even small buffers, and
// overwrite each one when it is released.
package sharedbuf

import (
	"sync"
	"sync/atomic"
	"testing"
)

const (
	// minBytes is the size from which memory is reused.
	minBytes = 128 << 10
	// maxBytes is the size up to which memory is reused.
	maxBytes = 4 << 20
	// step is the difference between two sizes of Buffers, and a multiple of the page size.
	step = 32 << 10

	poison = 0xdb
)

// pools holds the released Buffers of each size.
var pools [maxBytes/step + 1]sync.Pool

// Buffer is reference-counted memory. A nil *Buffer stands for memory that is not reused. Its methods
// are safe for concurrent use.
type Buffer struct {
	references atomic.Int32
	memory     []byte
}

// Get returns n bytes with undefined contents, and their Buffer with one reference. If the Buffer is not
// nil, the bytes end on a page boundary, so that whole blocks at their end are aligned for direct I/O.
func Get(n int) ([]byte, *Buffer) {
	least := minBytes
	if testing.Testing() {
		least = 4 << 10
	}
	if n < least || n > maxBytes {
		return make([]byte, n), nil
	}
	steps := (n + step - 1) / step
	b, _ := pools[steps].Get().(*Buffer)
	if b == nil {
		b = &Buffer{memory: make([]byte, steps*step)} // Go aligns allocations of this size to a page
	}
	b.references.Store(1)
	return b.memory[len(b.memory)-n:], b
}

// Retain adds a reference. The caller must have one, or know that its holder does not release it
// meanwhile.
func (b *Buffer) Retain() {
	if b != nil && b.references.Add(1) <= 1 {
		panic("sharedbuf: a buffer was retained after its release")
	}
}

// Release drops a reference. The memory is reused after the last one is dropped.
func (b *Buffer) Release() {
	if b == nil {
		return
	}
	switch left := b.references.Add(-1); {
	case left < 0:
		panic("sharedbuf: a buffer was released more often than it was retained")
	case left == 0:
		if testing.Testing() {
			b.poison()
		}
		pools[len(b.memory)/step].Put(b)
	}
}

func (b *Buffer) poison() {
	b.memory[0] = poison
	for n := 1; n < len(b.memory); n *= 2 {
		copy(b.memory[n:], b.memory[:n])
	}
}
