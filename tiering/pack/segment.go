package pack

import (
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
)

const (
	// SegmentHead is the number of leading bytes of a segment that contain its header and Summary.
	SegmentHead = HeadSize + frameHead + summarySize + tagSize
	// MaxSegment is the maximum size of a segment in bytes.
	MaxSegment = segmentTarget + 2*maxRecordFrame

	segmentTarget  = 4 << 20
	segmentContent = 64 << 20 // uncompressed bytes of records at which a segment is full
	recordFrame    = 512 << 10
	maxRecordFrame = recordFrame + 2*record.MaxSize
	summarySize    = 8 + 8 + 8 + 4
)

// Summary describes a log segment, which contains the records of its epoch with sequence numbers in
// (After, Last].
type Summary struct {
	After, Last record.Seq
	// Until is an upper bound on the timestamps of the records. Every record committed before Until
	// is in this segment or an earlier one.
	Until time.Time
	Size  int // object size in bytes
}

// SegmentWriter builds one log segment in memory.
type SegmentWriter struct {
	summary Summary
	keys    *seal.Keys
	seal    *sealer
	out     []byte
	plain   []byte // plaintext of the pending frame
	frames  uint32
	content int
	ops     []record.BlockOp
	seals   []record.Seal
}

// NewSegmentWriter starts a segment with the given object key. Its first record must follow the
// sequence number after.
func NewSegmentWriter(object string, after record.Seq, keys *seal.Keys, random io.Reader,
) (*SegmentWriter, error) {
	head, s, err := newSealer(object, segmentMagic, keys, random)
	return &SegmentWriter{summary: Summary{After: after, Last: after}, keys: keys, seal: s,
		out: append(head, make([]byte, SegmentHead-HeadSize)...)}, err
}

// Add appends the next record of the volume's log. It decrypts a copy of the record's blocks and
// does not modify r. On error, the segment is unchanged.
func (w *SegmentWriter) Add(r *record.Record) error {
	if r.Name.Seq != w.summary.Last+1 || r.EncodedSize() > maxRecordFrame-recordFrame {
		return fmt.Errorf("record %v (%d bytes) is too large or does not follow record %d",
			r.Name, r.EncodedSize(), w.summary.Last)
	}
	bare := w.withoutTags(r)
	b, err := bare.AppendMeta(append(w.plain, 0, 0, 0, 0), nil)
	for _, o := range r.Ops {
		if len(o.Data) != len(o.Seals)*record.BlockSize {
			return fmt.Errorf("record %v is missing its block data", r.Name)
		}
		b = append(b, o.Data...)
		for i := 0; i < len(o.Seals) && err == nil; i++ {
			err = w.keys.OpenBlock(&o.Seals[i], b[len(b)-len(o.Data)+i*record.BlockSize:][:record.BlockSize])
		}
	}
	if err != nil {
		return fmt.Errorf("record %v: %w", r.Name, err)
	}
	binary.LittleEndian.PutUint32(b[len(w.plain):], uint32(len(b)-len(w.plain)-4))
	if w.plain, w.summary.Last = b, r.Name.Seq; len(b) >= recordFrame {
		w.flush()
	}
	return nil
}

// withoutTags returns a copy of r without authentication tags. Tags do not compress, and are
// recomputed when the blocks are encrypted again.
func (w *SegmentWriter) withoutTags(r *record.Record) record.Record {
	w.ops, w.seals = append(w.ops[:0], r.Ops...), w.seals[:0]
	for i := range w.ops {
		first := len(w.seals)
		for _, s := range w.ops[i].Seals {
			s.Tag, s.Flags = [tagSize]byte{}, 0
			w.seals = append(w.seals, s)
		}
		w.ops[i].Seals = w.seals[first:]
	}
	bare := *r
	bare.Ops = w.ops
	return bare
}

func (w *SegmentWriter) flush() {
	if len(w.plain) == 0 {
		return
	}
	w.frames++ // the summary is frame 0
	at := len(w.out)
	w.out = w.seal.seal(append(w.out, 0, 0, 0, 0), frameRecords, w.frames, w.plain)
	binary.LittleEndian.PutUint32(w.out[at:], uint32(len(w.out)-at-4))
	w.content, w.plain = w.content+len(w.plain), w.plain[:0]
}

// Full reports whether the next record should go into a new segment.
func (w *SegmentWriter) Full() bool {
	return len(w.out) >= segmentTarget || w.content >= segmentContent
}

// Close finishes the segment and returns its bytes and summary. It must be called only once.
func (w *SegmentWriter) Close(until time.Time) ([]byte, Summary) {
	w.flush()
	s, le := w.summary, binary.LittleEndian
	s.Until, s.Size = until.UTC(), len(w.out)
	b := le.AppendUint64(le.AppendUint64(nil, uint64(s.After)), uint64(s.Last))
	b = le.AppendUint32(le.AppendUint64(b, uint64(until.UnixNano())), uint32(s.Size))
	copy(w.out[HeadSize:], w.seal.seal(nil, frameSummary, 0, b))
	w.seal = nil
	return w.out, s
}

// OpenSummary decodes the summary from the first SegmentHead bytes of a segment. It overwrites
// head.
func OpenSummary(object string, head []byte, keys *seal.Keys) (Summary, error) {
	summary, _, err := openSegment(object, head, keys)
	return summary, err
}

func openSegment(object string, b []byte, keys *seal.Keys) (Summary, *sealer, error) {
	s, err := openSealer(object, segmentMagic, keys, b)
	if err == nil {
		b, err = s.open(nil, frameSummary, 0, b[HeadSize:min(len(b), SegmentHead)], summarySize)
	}
	if err != nil {
		return Summary{}, nil, err
	}
	le := binary.LittleEndian
	if len(b) != summarySize || le.Uint64(b) > le.Uint64(b[8:]) || le.Uint32(b[24:]) < SegmentHead {
		return Summary{}, nil, fmt.Errorf("%w: invalid summary in log segment %s", ErrDamaged, object)
	}
	return Summary{record.Seq(le.Uint64(b)), record.Seq(le.Uint64(b[8:])),
		time.Unix(0, int64(le.Uint64(b[16:]))).UTC(), int(le.Uint32(b[24:]))}, s, nil
}

// ReadSegment calls visit with the records of each frame of a complete segment, and overwrites b.
// The records have plaintext blocks and seals without tags, and are valid until visit returns.
func ReadSegment(object string, b []byte, keys *seal.Keys, visit func([]*record.Record) error,
) (Summary, error) {
	summary, s, err := openSegment(object, b, keys)
	if err != nil {
		return summary, err
	} else if len(b) != summary.Size {
		return summary, fmt.Errorf("%w: %s has %d bytes, expected %d", ErrDamaged, object, len(b), summary.Size)
	}
	var frame, plain []byte
	last := summary.After
	for n, rest := uint32(1), b[SegmentHead:]; len(rest) > 0; n++ {
		frame, rest = cutField(rest)
		if plain, err = s.open(plain[:0], frameRecords, n, frame, maxRecordFrame); err != nil {
			return summary, err
		}
		records, err := decodeRecords(plain, last)
		if err != nil {
			return summary, fmt.Errorf("%s: %w", object, err)
		}
		last += record.Seq(len(records))
		if err := visit(records); err != nil {
			return summary, err
		}
	}
	if last != summary.Last {
		return summary, fmt.Errorf("%w: %s ends with record %d, expected %d", ErrDamaged, object, last, summary.Last)
	}
	return summary, nil
}

// cutField splits a length-prefixed field off b. It returns nil, nil if b is too short.
func cutField(b []byte) (field, rest []byte) {
	if len(b) < 4 || int64(binary.LittleEndian.Uint32(b)) > int64(len(b)-4) {
		return nil, nil
	}
	end := 4 + int(binary.LittleEndian.Uint32(b))
	return b[4:end:end], b[end:]
}

func decodeRecords(b []byte, after record.Seq) (records []*record.Record, _ error) {
	for encoded := []byte(nil); len(b) > 0; {
		encoded, b = cutField(b)
		r, err := record.Decode(encoded, nil)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		if after++; r.Kind != record.Change || r.Name.Seq != after {
			return nil, fmt.Errorf("%w: found record %v, expected a change record with sequence number %d",
				ErrDamaged, r.Name, after)
		}
		records = append(records, r)
	}
	return records, nil
}
