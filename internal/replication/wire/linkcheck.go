package wire

import "github.com/remora-storage/remora/internal/replication/consensus"

// LinkCheckBytes is the length of a link check. It exceeds a jumbo frame, so that a link that drops only
// full packets fails the check.
const LinkCheckBytes = 16 << 10

// EncodeLinkCheck returns the body of a FrameLinkCheck.
func EncodeLinkCheck(m consensus.LinkCheck) []byte {
	b := make([]byte, 4, LinkCheckBytes)
	for i, set := range []bool{m.Response, m.Stalled, m.Quorum} {
		if set {
			b[i] = 1
		}
	}
	b[3] = byte(len(m.Failed))
	for _, n := range append([]uint64{m.Tick, m.Term, m.Last, m.LastTerm}, m.Failed...) {
		b = le.AppendUint64(b, n)
	}
	return b[:LinkCheckBytes]
}

func (r *reader) linkCheck() *consensus.LinkCheck {
	b := r.bytes(LinkCheckBytes)
	if r.err != nil {
		return nil
	}
	number := func(i int) uint64 { return le.Uint64(b[4+8*i:]) }
	m := &consensus.LinkCheck{Response: b[0] != 0, Stalled: b[1] != 0, Quorum: b[2] != 0,
		Tick: number(0), Term: number(1), Last: number(2), LastTerm: number(3)}
	for i := range int(b[3]) {
		m.Failed = append(m.Failed, number(4+i))
	}
	return m
}
