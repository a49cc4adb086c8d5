package ship

import (
	"cmp"
	"context"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/tiering/pack"
)

// heartbeat is the interval between empty segments, which record that nothing was written.
const heartbeat = time.Minute

// segment is an encoded segment that is ready for upload.
type segment struct {
	pack.Summary
	chain, n uint32
	content  int64 // data bytes written by the segment's records
	bytes    []byte
}

// encoder turns records into segments.
type encoder struct {
	chain   uint32 // written with Shipper.mu held
	next    uint32
	writer  *pack.SegmentWriter // nil until the next segment has a record
	content int64
	last    record.Seq
	until   time.Time // segment timestamp; never decreases, even if the clock does
}

func (e *encoder) advanceTime(t time.Time) {
	if t.After(e.until) {
		e.until = t
	}
}

// Cut ends the current segment so that it includes all committed records. If nothing was written,
// Cut produces an empty segment only if force is set, at the start of a chain, or as a heartbeat.
func (s *Shipper) Cut(ctx context.Context, force bool) error {
	e, now := &s.encoder, s.cfg.Now().UTC()
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Every)
	defer cancel()
	settled := s.cfg.Settle(ctx) == nil
	s.resume()
	whole, err := s.encode()
	switch current := whole && settled; {
	case err != nil:
		return err
	case current && (e.writer != nil || force || e.next == e.chain || now.Sub(e.until) >= cmp.Or(s.cfg.Heartbeat, heartbeat)):
		e.advanceTime(now)
	case current:
		s.noteCaughtUp(now)
		return nil
	case e.writer == nil:
		return nil
	}
	return s.endSegment()
}

// resume starts a new chain once the previous chain is fully uploaded. The new chain's segment
// numbers start at a reservation boundary.
func (s *Shipper) resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := &s.encoder; s.dropping && s.queued == 0 && e.writer == nil && s.at.Epoch == s.owner.Epoch {
		e.next += s.cfg.Names - e.next%s.cfg.Names
		e.chain, e.last = e.next, s.at.Last
		e.advanceTime(s.cfg.Now().UTC())
		s.dropping, s.based = false, false
	}
}

func (s *Shipper) noteCaughtUp(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.based && len(s.segments) == 0 {
		s.caughtUp = now
	}
}

// encode compresses the queued records. whole reports whether no records were dropped.
func (s *Shipper) encode() (whole bool, err error) {
	s.mu.Lock()
	records, whole := s.records, !s.dropping
	s.records = nil
	s.mu.Unlock()
	for i, r := range records {
		if records[i] = nil; err == nil {
			err = s.add(r)
		}
		r.Buffer.Release()
		s.mu.Lock()
		s.queued -= memory(r)
		s.mu.Unlock()
	}
	if err != nil {
		s.endChain()
	}
	return whole, err
}

func (s *Shipper) add(r *record.Record) error {
	e := &s.encoder
	if err := s.beginSegment(); err != nil {
		return err
	}
	if err := e.writer.Add(r); err != nil {
		return err
	}
	e.last, e.content = r.Name.Seq, e.content+int64(r.DataBytes())
	if e.advanceTime(time.Unix(0, r.Time)); e.writer.Full() {
		return s.endSegment()
	}
	return nil
}

func (s *Shipper) beginSegment() error {
	e, c := &s.encoder, s.cfg.Catalogue
	if e.writer != nil {
		return nil
	}
	w, err := pack.NewSegmentWriter(c.Volume.Segment(s.owner.Epoch, e.next), e.last, c.Keys, s.cfg.Rand)
	if err == nil {
		e.writer, e.content = w, 0
	}
	return err
}

func (s *Shipper) endSegment() error {
	if err := s.beginSegment(); err != nil {
		return err
	}
	e := &s.encoder
	made := &segment{chain: e.chain, n: e.next, content: e.content}
	made.bytes, made.Summary = e.writer.Close(e.until)
	e.writer, e.next = nil, e.next+1
	s.mu.Lock()
	defer s.mu.Unlock()
	s.segments = append(s.segments, made)
	s.queued += int64(cap(made.bytes))
	return nil
}
