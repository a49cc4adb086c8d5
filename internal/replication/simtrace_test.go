package replication

import (
	"bytes"
	"fmt"
	"time"

	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// aside prints a debugging line that is not part of the story's checksum, so any goroutine may call
// it.
func (s *sim) aside(format string, args ...any) {
	if s.trace != nil {
		fmt.Fprintf(s.trace, "%12v      "+format+"\n", append([]any{time.Since(s.begin)}, args...)...)
	}
}

// asideFrame prints a decoded frame for debugging.
func (s *sim) asideFrame(l *simLife, kind uint8, from uint64, body []byte) {
	if s.trace == nil {
		return
	}
	m, items, err := wire.Decoder{Self: l.group.replica.ID, Keys: l.keys, Witness: l.n.witness}.Decode(kind, from, bytes.Clone(body))
	switch {
	case err != nil:
		s.aside("%v", err)
	case m.Raft != nil:
		s.aside("%s, %d records", m.Raft.String(), len(items))
	case m.Propose != nil:
		s.aside("propose %d from %v", len(m.Propose.Entries), m.Propose.Entries[0].Name)
	case m.Ack != nil:
		s.aside("ack %+v", *m.Ack)
	}
}

// asideAll prints the status of every replica, when the group fails to become healthy.
func (s *sim) asideAll() {
	if s.trace == nil {
		return
	}
	s.aside("the object: %+v", s.members())
	for _, n := range s.nodes {
		l := n.life
		if l == nil || l.alone || !l.opened.Load() {
			s.aside("node %d: gone %v, no process", n.id, n.gone)
			continue
		}
		g := l.group
		st := g.Status()
		of := consensus.Status{}
		if st.Group != nil {
			of = *st.Group
		}
		s.aside("node %d: gone %v, replacing its state %v, filled %v, applying %v, committed %d, applied %d, base %d, acceptance %+v, fill %+v\n      %+v",
			n.id, n.gone, g.replica.ReplacingState(), g.Filled(), l.applying.Load(), st.Committed, st.Applied, g.LogBase(), st.Acceptance, g.FillStatus(), of)
	}
}
