package record

import "encoding/binary"

// Acceptance decides which committed records take effect. Every replica applies the same rule in
// log order. An Owner record is accepted if its epoch is higher than all earlier epochs. A Change
// record is accepted if it has the current epoch and incarnation and the next sequence number. All
// other records are no-ops.
type Acceptance struct {
	Epoch       Epoch
	Incarnation Incarnation
	Last        Seq
}

// Step advances the state past the next record in the log, and reports whether that record is
// accepted.
func (a *Acceptance) Step(kind Kind, n Name) bool {
	switch kind {
	case Owner:
		if n.Epoch <= a.Epoch || n.Seq != 0 {
			return false
		}
		*a = Acceptance{Epoch: n.Epoch, Incarnation: n.Incarnation}
		return true
	case Change:
		if n.Epoch != a.Epoch || n.Incarnation != a.Incarnation || n.Seq != a.Last+1 {
			return false
		}
		a.Last = n.Seq
		return true
	}
	return false
}

// AcceptanceSize is the length of an encoded Acceptance.
const AcceptanceSize = 20

// Append appends the encoding of the acceptance state to b.
func (a Acceptance) Append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(a.Epoch))
	b = binary.LittleEndian.AppendUint32(b, uint32(a.Incarnation))
	return binary.LittleEndian.AppendUint64(b, uint64(a.Last))
}

// DecodeAcceptance decodes the output of Acceptance.Append.
func DecodeAcceptance(b []byte) (Acceptance, error) {
	if len(b) != AcceptanceSize {
		return Acceptance{}, malformed("acceptance state has %d bytes, want %d", len(b), AcceptanceSize)
	}
	return Acceptance{
		Epoch:       Epoch(binary.LittleEndian.Uint64(b)),
		Incarnation: Incarnation(binary.LittleEndian.Uint32(b[8:])),
		Last:        Seq(binary.LittleEndian.Uint64(b[12:])),
	}, nil
}

// Includes reports whether the named record belongs to the current owner and has been accepted.
func (a Acceptance) Includes(n Name) bool {
	return n.Epoch == a.Epoch && n.Incarnation == a.Incarnation && n.Seq <= a.Last
}
