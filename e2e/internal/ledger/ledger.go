// Package ledger records the writes that a test has sent to a volume, and decides whether what the
// test reads back is correct. The ledger stays outside the system under test, so no fault reaches it.
//
// A volume is an array of blocks. Each write stamps a range of blocks with a sequence number that
// is unique among all volumes, and one write follows another. A correct state is a prefix of that
// history that includes every acknowledged write. A write without a response may have taken effect
// in any of its blocks, and may still do so later.
package ledger

import (
	"fmt"
	"slices"
	"sync"
)

// Seq is the sequence number of a write. A block that was never written has the number 0.
type Seq uint64

// Write stamps Count blocks, starting at First, with Seq.
type Write struct {
	Seq          Seq
	First, Count int
}

type entry struct {
	Write
	acknowledged bool
}

// History holds the writes to one volume, or to the source of a snapshot. It is safe for concurrent
// use.
type History struct {
	blocks int

	mu       sync.Mutex
	entries  []entry // by increasing Seq
	required Seq     // the volume must have all acknowledged writes up to this one
}

// New returns the history of an empty volume.
func New(blocks int) *History { return &History{blocks: blocks} }

// Begin records a write before it is sent. Its number must be higher than all earlier ones.
func (h *History) Begin(w Write) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.entries = append(h.entries, entry{Write: w})
}

// Acknowledge records that the volume has reported the latest write as durable.
func (h *History) Acknowledge() {
	h.mu.Lock()
	defer h.mu.Unlock()
	last := &h.entries[len(h.entries)-1]
	last.acknowledged, h.required = true, last.Seq
}

// Acknowledged returns the newest write that the volume must have.
func (h *History) Acknowledged() Seq {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.required
}

// Fork returns the history of a snapshot or clone. Pass the result of Acknowledged from before the
// snapshot was requested, and call Fork after it was taken. The snapshot may end at any write in
// between; the first successful Check finds out which.
func (h *History) Fork(since Seq) *History {
	h.mu.Lock()
	defer h.mu.Unlock()
	return &History{blocks: h.blocks, entries: slices.Clone(h.entries), required: since}
}

// Check returns an error unless stamps, the numbers in all blocks, are a correct state. No write
// may be in progress.
func (h *History) Check(stamps []Seq) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(stamps) != h.blocks {
		return fmt.Errorf("read %d blocks, want %d", len(stamps), h.blocks)
	}
	end := max(h.required, slices.Max(stamps))
	prefix := slices.Clone(h.entries[:h.countUpTo(end)])
	// A snapshot may have caught its last write before the acknowledgment.
	if last := len(prefix) - 1; last >= 0 && prefix[last].Seq > h.required {
		prefix[last].acknowledged = false
	}
	if err := compare(prefix, stamps); err != nil {
		return err
	}
	// The volume never gets the acknowledged writes that its source made after the snapshot.
	for _, e := range h.entries[len(prefix):] {
		if !e.acknowledged {
			prefix = append(prefix, e)
		}
	}
	h.entries, h.required = prefix, end
	return nil
}

func (h *History) countUpTo(end Seq) int {
	n := len(h.entries)
	for n > 0 && h.entries[n-1].Seq > end {
		n--
	}
	return n
}

// compare checks that each block has its newest acknowledged write, or a write without a response.
func compare(entries []entry, stamps []Seq) error {
	want, undecided := make([]Seq, len(stamps)), map[Seq]Write{}
	for _, e := range entries {
		if !e.acknowledged {
			undecided[e.Seq] = e.Write
			continue
		}
		for block := e.First; block < e.First+e.Count; block++ {
			want[block] = e.Seq
		}
	}
	var wrong []int
	for block, have := range stamps {
		w := undecided[have]
		if have != want[block] && (block < w.First || block >= w.First+w.Count) {
			wrong = append(wrong, block)
		}
	}
	if len(wrong) == 0 {
		return nil
	}
	first := wrong[0]
	return fmt.Errorf("%d blocks differ from what was acknowledged: block %d has write %d, want write %d",
		len(wrong), first, stamps[first], want[first])
}
