package store

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
)

// responseTable holds the saved responses of the current FUSE session: one for each change whose
// response is not yet known to have reached the kernel. If the sidecar crashes and the kernel
// re-sends a request, the saved response is returned. The table is no larger than the number of
// requests in flight, because each record lists the responses delivered since the previous record.
type responseTable struct {
	session uint64
	first   map[uint64][]byte
	changed bool
}

func (a *responseTable) step(r *record.Record) {
	if r.Session == 0 || r.Kind != record.Change {
		return
	}
	if a.first == nil || r.Session != a.session {
		*a = responseTable{session: r.Session, first: map[uint64][]byte{}}
	}
	for _, u := range r.Answered {
		delete(a.first, u)
	}
	if r.Unique != 0 {
		a.first[r.Unique] = append([]byte{}, r.Answer...)
	}
	a.changed = true
}

func (a *responseTable) append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, a.session)
	for _, u := range slices.Sorted(maps.Keys(a.first)) {
		b = binary.LittleEndian.AppendUint64(b, u)
		b = binary.LittleEndian.AppendUint32(b, uint32(len(a.first[u])))
		b = append(b, a.first[u]...)
	}
	return b
}

func decodeResponses(b []byte) (responseTable, error) {
	if len(b) < 8 {
		return responseTable{}, fmt.Errorf("%w: table of saved responses has invalid length %d", ErrCorrupt, len(b))
	}
	a := responseTable{session: binary.LittleEndian.Uint64(b), first: map[uint64][]byte{}}
	for b = b[8:]; len(b) > 0; {
		if len(b) < 12 || len(b)-12 < int(binary.LittleEndian.Uint32(b[8:])) {
			return responseTable{}, fmt.Errorf("%w: table of saved responses is truncated", ErrCorrupt)
		}
		n := int(binary.LittleEndian.Uint32(b[8:]))
		a.first[binary.LittleEndian.Uint64(b)] = append([]byte{}, b[12:12+n]...)
		b = b[12+n:]
	}
	return a, nil
}

// Answer returns the saved response to a request of the given session, if there is one.
func (s *Store) Answer(session, unique uint64) ([]byte, bool) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	if s.responses.session != session {
		return nil, false
	}
	b, ok := s.responses.first[unique]
	return b, ok
}

// Answers returns all saved responses of the given session, by request ID.
func (s *Store) Answers(session uint64) map[uint64][]byte {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	if s.responses.session != session {
		return nil
	}
	return maps.Clone(s.responses.first)
}

// AnswerSession returns the session whose responses are saved, or 0 if no record has had a session.
func (s *Store) AnswerSession() uint64 {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	return s.responses.session
}
