package pack

import (
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
)

// Segment is the key of a segment of the log. Each owner numbers its own.
func (v Volume) Segment(epoch record.Epoch, n uint32) string {
	return fmt.Sprintf("v/%s/log/%d-%d", v, epoch, n)
}

// Segments names those of an epoch from First on and below End.
type Segments struct {
	Epoch record.Epoch `json:"epoch"`
	First uint32       `json:"first"`
	End   uint32       `json:"end"`
}

// Without is what is left of s when others are taken away.
func (s Segments) Without(others []Segments) []Segments {
	if s.First >= s.End {
		return nil
	}
	for i, o := range others {
		if o.Epoch == s.Epoch && max(o.First, s.First) < min(o.End, s.End) {
			return append(Segments{s.Epoch, s.First, o.First}.Without(others[i+1:]),
				Segments{s.Epoch, o.End, s.End}.Without(others[i+1:])...)
		}
	}
	return []Segments{s}
}

// Log is the segments that follow a snapshot, which is their base. They are put one after the other.
type Log struct {
	Segments
	Stored uint32    `json:"stored"` // those below it are known to be there
	Since  time.Time `json:"since"`  // the first moment that can be restored
}

// LogPin is the ID of the pin that keeps a base.
const LogPin = "log"

// Shipping is the newest chain: segments of one owner between which no record is missing.
type Shipping struct {
	Owner Owner         `json:"owner"`
	Chain uint32        `json:"chain"` // its first segment
	Held  Segments      `json:"held"`  // that the owner may put, or that the next base may need
	Keep  time.Duration `json:"keep"`  // a base for so long after the next one is there
}

// HeldSegments are all that are needed, or may be put. They may overlap.
func (c *Catalogue) HeldSegments() []Segments {
	held := []Segments{c.Shipping.Held}
	for _, s := range c.Bases() {
		held = append(held, s.Log.Segments)
	}
	return held
}

// Bases are the snapshots that have a log, the oldest first.
func (c *Catalogue) Bases() (bases []*Snapshot) {
	for i := range c.Snapshots {
		if c.Snapshots[i].Log != (Log{}) {
			bases = append(bases, &c.Snapshots[i])
		}
	}
	return bases
}

// Base is the snapshot whose log grows with the newest chain; nil if that has none.
func (c *Catalogue) Base() *Snapshot {
	for _, s := range c.Bases() {
		if s.Log.Segments == c.Shipping.Held {
			return s
		}
	}
	return nil
}

func (c *Catalogue) checkLog() error {
	for _, s := range c.Bases() {
		if l := s.Log; s.Phase != Stored || l.First >= l.Stored || l.Stored > l.End {
			return fmt.Errorf("snapshot %d has an invalid log segment range %+v", s.Number, l)
		}
	}
	held := c.HeldSegments()
	for _, g := range c.Garbage {
		if g.Segments != (Segments{}) && !slices.Equal(g.Segments.Without(held), []Segments{g.Segments}) {
			return fmt.Errorf("garbage entry %+v refers to log segments that are still in use", g)
		}
	}
	return nil
}
