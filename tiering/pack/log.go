package pack

import (
	"fmt"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
)

// Segment returns the object key of a log segment. Segments are numbered per owner epoch.
func (v Volume) Segment(epoch record.Epoch, n uint32) string {
	return fmt.Sprintf("v/%s/log/%d-%d", v, epoch, n)
}

// Segments is the range [First, End) of the log segments of one epoch.
type Segments struct {
	Epoch record.Epoch `json:"epoch"`
	First uint32       `json:"first"`
	End   uint32       `json:"end"`
}

// Without returns the subranges of s that none of others covers.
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

// Log is the range of segments that can be replayed on top of a snapshot, which is called their
// base. Segments are uploaded sequentially.
type Log struct {
	Segments
	Stored uint32    `json:"stored"` // segments below this number are known to exist
	Since  time.Time `json:"since"`  // earliest point in time that can be restored
	// Until and Last are the time and the record at which a promotion has ended the log, within its last
	// segment. Otherwise they are zero.
	Until time.Time  `json:"until,omitzero"`
	Last  record.Seq `json:"last,omitempty"`
}

// LogPin is the ID of the pin that retains a base snapshot of the shipped log.
const LogPin = "log"

// Shipping describes the newest chain. A chain is a sequence of log segments of one owner with no
// missing records.
type Shipping struct {
	Owner Owner         `json:"owner"`
	Chain uint32        `json:"chain"` // first segment of the chain
	Held  Segments      `json:"held"`  // segments reserved for the owner or needed by the next base
	Keep  time.Duration `json:"keep"`  // retention of a base after the next base exists
}

// HeldSegments returns all segment ranges that are needed or reserved. The ranges may overlap.
func (c *Catalogue) HeldSegments() []Segments {
	held := []Segments{c.Shipping.Held}
	for _, s := range append(c.Bases(), c.Abandoned().Bases()...) {
		held = append(held, s.Log.Segments)
	}
	return held
}

// Bases returns the snapshots that have a shipped log, oldest first.
func (c *Catalogue) Bases() (bases []*Snapshot) {
	for i := range c.Snapshots {
		if c.Snapshots[i].Log != (Log{}) {
			bases = append(bases, &c.Snapshots[i])
		}
	}
	return bases
}

// Abandoned returns a catalog with only the bases whose logs a promotion has ended, and with those logs
// in full. It must not be stored.
func (c *Catalogue) Abandoned() *Catalogue {
	before, logs := &Catalogue{}, map[Number]Log{}
	if c.Site == nil {
		return before
	}
	for _, a := range c.Site.Abandoned {
		if _, longer := logs[a.Base]; !longer { // a second promotion may have shortened the log further
			logs[a.Base] = a.Log
		}
	}
	for _, s := range c.Snapshots {
		if s.Log = logs[s.Number]; s.Log != (Log{}) {
			before.Snapshots = append(before.Snapshots, s)
		}
	}
	return before
}

// Base returns the base snapshot of the newest chain, or nil if the chain has none.
func (c *Catalogue) Base() *Snapshot {
	for _, s := range c.Bases() {
		if s.Log.Segments == c.Shipping.Held {
			return s
		}
	}
	return nil
}

func (c *Catalogue) checkLog() error {
	for _, s := range append(c.Bases(), c.Abandoned().Bases()...) {
		if l := s.Log; s.Phase != Stored || l.First >= l.Stored || l.Stored > l.End {
			return fmt.Errorf("snapshot %d has an invalid log segment range %+v", s.Number, l)
		}
	}
	held := NewSegmentSet(c.HeldSegments())
	for _, g := range c.Garbage {
		if g.Segments != (Segments{}) && (g.Segments.First >= g.Segments.End || held.overlaps(g.Segments)) {
			return fmt.Errorf("garbage entry %+v refers to log segments that are still in use", g)
		}
	}
	return nil
}
