package wire

import (
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/replication/consensus"
)

// Decoder decodes the frames that one replica receives. It is safe for concurrent use.
type Decoder struct {
	Self    uint64
	Keys    *seal.Keys // learns the salts in decoded Owner records; nil disables encryption
	Witness bool       // leave records encrypted, and decode only their headers
}

// Decode decodes any frame but a FrameReport. The payloads alias body.
func (d Decoder) Decode(kind uint8, from uint64, body []byte) (consensus.Message, []Payload, error) {
	m := consensus.Message{From: from, To: d.Self}
	r := reader{Decoder: d, b: body}
	switch kind {
	case FrameRaft:
		m.Raft = r.raft(from)
	case FramePropose:
		m.Propose = r.propose()
	case FrameAck:
		m.Ack = r.ack()
	case FrameProbe:
		m.Probe = r.probe()
	case FrameLinkCheck:
		m.LinkCheck = r.linkCheck()
	default:
		r.err = malformed("unknown frame kind %d; the peer may run a newer version", kind)
	}
	if r.err == nil && len(r.b) > 0 {
		r.err = malformed("%d unexpected bytes at the end of the frame", len(r.b))
	}
	if r.err != nil {
		return consensus.Message{}, nil, r.err
	}
	return m, r.payloads, nil
}

// reader holds the state for decoding one frame.
type reader struct {
	Decoder
	b        []byte // the bytes that are not decoded yet
	payloads []Payload
	arena    *record.DecodeArena
	err      error
	noSalt   bool // err means that the salt needed to decrypt the last record is unknown
}

// minEntryBytes is a lower bound on the encoded size of a Raft entry that names a record.
const minEntryBytes = consensus.EntrySize + 2

func (r *reader) raft(from uint64) *pb.Message {
	m := &pb.Message{}
	message := r.bytes(int(r.u32()))
	if n := len(message) / minEntryBytes; n > 1 {
		m.Entries = make([]pb.Entry, 0, n)
	}
	if err := m.Unmarshal(message); err != nil {
		r.err = malformed("%w", err)
		return nil
	}
	if m.From != from || m.To != r.Self {
		r.err = malformed("a Raft message from %x to %x arrived in a frame from %x to %x", m.From, m.To, from, r.Self)
		return nil
	}
	r.expect(len(m.Entries))
	for i := 0; i < len(m.Entries) && r.err == nil; i++ {
		switch e := &m.Entries[i]; {
		case e.Type < pb.EntryNormal || e.Type > pb.EntryConfChangeV2:
			r.err = malformed("unknown log entry type %d; the peer may run a newer version", e.Type)
		case namesRecord(e):
			r.record(e.Data)
		}
		if r.noSalt {
			// This replica has not received the Owner record with the salt of this record's
			// incarnation. Raft must still see the truncated message, because only its response
			// tells the leader which entries are missing.
			m.Entries, r.b, r.err = m.Entries[:i], nil, nil
		}
	}
	return m
}

func (r *reader) propose() *consensus.Propose {
	p := &consensus.Propose{}
	names := r.bytes(int(r.u32()) * consensus.EntrySize)
	if r.err == nil && len(names) == 0 {
		r.err = malformed("proposal contains no records")
	}
	r.expect(len(names) / consensus.EntrySize)
	for ; len(names) > 0 && r.err == nil; names = names[consensus.EntrySize:] {
		p.Entries = append(p.Entries, r.record(names[:consensus.EntrySize]))
	}
	return p
}

func (r *reader) ack() *consensus.Ack {
	b := r.bytes(1 + record.AcceptanceSize)
	if r.err == nil && b[0] > 1 {
		r.err = malformed("acknowledgment has leader flag %d, expected 0 or 1", b[0])
	}
	if r.err != nil {
		return nil
	}
	a := &consensus.Ack{Leads: b[0] == 1}
	a.Tail, r.err = record.DecodeAcceptance(b[1:])
	return a
}

// expect preallocates memory for the given number of records, limited to the number that the
// remaining bytes can hold.
func (r *reader) expect(records int) {
	if records = min(records, len(r.b)/8); records > 0 {
		r.arena, r.payloads = record.NewDecodeArena(records), make([]Payload, 0, records)
	}
}

// record decodes the payload for a record name, and checks that the payload is that record.
func (r *reader) record(name []byte) (e consensus.Entry) {
	if e.Kind, e.Name, r.err = consensus.DecodeName(name); r.err != nil {
		return e
	}
	size, count := int(r.u32()), int(r.u32())
	if size > maxRecord {
		r.err = malformed("record of %d bytes exceeds the limit of %d", size, maxRecord)
	}
	fresh, b := r.bytes(4*count), r.bytes(size)
	if r.err != nil {
		return e
	}
	var p Payload
	if r.Witness {
		p, r.err = unopened(e, b)
	} else {
		p, r.err = r.open(e, b, fresh)
	}
	if r.err == nil {
		r.payloads = append(r.payloads, p)
	}
	return e
}

// open decrypts and authenticates a record with the volume's keys, and marks the operations that
// write fresh blocks.
func (r *reader) open(e consensus.Entry, b, fresh []byte) (Payload, error) {
	if err := r.Keys.Knows(e.Name.Incarnation); err != nil && e.Kind != record.Owner {
		r.noSalt = true
		return Payload{}, err
	}
	rec, err := r.arena.Decode(b, r.Keys.Sealer())
	if err == nil {
		err = checkName(&rec.Header, e)
	}
	if err == nil {
		err = r.Keys.LearnFrom(rec)
	}
	if err != nil {
		return Payload{}, err
	}
	for ; len(fresh) > 0; fresh = fresh[4:] {
		i := int(le.Uint32(fresh))
		if i >= len(rec.Ops) || rec.Ops[i].Kind != record.WriteBlocks {
			return Payload{}, malformed("operation %d of record %v is marked fresh but writes no blocks", i, e.Name)
		}
		rec.Ops[i].Fresh = true
	}
	return Payload{rec, b[:len(b)-rec.DataBytes()]}, nil
}

// unopened returns a record without decrypting it, after checking its header.
func unopened(e consensus.Entry, b []byte) (Payload, error) {
	h, err := record.DecodeHeader(b)
	if err == nil {
		err = checkName(&h, e)
	}
	return Payload{&record.Record{Kind: e.Kind, Name: e.Name}, b}, err
}

func checkName(h *record.Header, announced consensus.Entry) error {
	if h.Name != announced.Name || h.Kind != announced.Kind {
		return malformed("payload contains record %v, but the message announced record %v", h.Name, announced.Name)
	}
	return nil
}

func (r *reader) bytes(n int) []byte {
	if n < 0 || n > len(r.b) {
		if r.err == nil {
			r.err = malformed("frame is truncated: expected %d more bytes, found %d", n, len(r.b))
		}
		r.b = nil
		return nil
	}
	b := r.b[:n:n]
	r.b = r.b[n:]
	return b
}

func (r *reader) u32() uint32 {
	if b := r.bytes(4); r.err == nil {
		return le.Uint32(b)
	}
	return 0
}

const probeSize = 17

func (r *reader) probe() *consensus.Probe {
	b := r.b
	if len(b) != probeSize || b[0] > 1 {
		r.err = malformed("invalid probe of %d bytes", len(b))
		return nil
	}
	r.b = nil
	return &consensus.Probe{Response: b[0] == 1, Term: le.Uint64(b[1:]), Round: le.Uint64(b[9:])}
}
