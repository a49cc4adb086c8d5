package journal

import "fmt"

// stop ends the walk at the first invalid position, which is in files[i]. It reports corruption if
// a later sync mark covers that position. Otherwise, the position is the end of the log.
func (w *walk) stop(i int, at LSN, reason string) error {
	for k := i; k < len(w.files); k++ {
		from := w.o.firstFrame(w.files[k].seq)
		if k == i {
			from = max(from, at)
		}
		if err := w.search(w.files[k], from); err != nil {
			return err
		}
	}
	w.stopped = reason
	if w.syncMark <= at {
		return nil
	}
	if i+1 < len(w.files) && !w.files[i+1].known() && !w.files[i+1].blank {
		reason += ", and the end of this segment is unknown because the header of " + w.files[i+1].name + " is invalid"
	}
	return w.corruption(i, at, reason)
}

func (w *walk) corruption(i int, at LSN, reason string) error {
	s := w.files[i]
	return &DamageError{
		File: s.name, Offset: int64(at - w.o.base(s.seq)), LSN: at, SyncedEnd: w.syncMark, Reason: reason,
	}
}

// missing reports a gap in the segment numbers as corruption. A crash cannot cause a gap, because
// segments are removed only from either end of the log, each durably before the next.
func (w *walk) missing(seq uint64) error {
	for _, s := range w.files {
		if err := w.search(s, w.o.firstFrame(s.seq)); err != nil {
			return err
		}
	}
	return &DamageError{
		File: segmentName(seq), LSN: w.o.base(seq), SyncedEnd: w.syncMark,
		Reason: fmt.Sprintf("the file is missing, although %s exists", w.files[len(w.files)-1].name),
	}
}

// search examines every possible frame position from the given one to the end of the segment, and
// raises w.syncMark to the sync marks in those frames and in the segment header.
//
// A frame after the end of the log may belong to a discarded tail, but its sync mark is still
// valid: the data that was synced at that time remains part of the log, because recovery never
// drops synced data.
func (w *walk) search(s *segmentFile, from LSN) error {
	if s.known() {
		w.syncMark = max(w.syncMark, s.head.syncedEnd)
	} else if s.blank {
		// The segment was never activated, or its activation never reached the disk. Any frames in
		// it are from an earlier use of the file.
		return nil
	}
	if err := w.r.open(w.o, s.name, windowBytes); err != nil {
		return err
	}
	defer w.r.close()
	limit := w.o.frameLimit(s.seq)
	for at := from; at < limit; {
		next, err := w.inspect(s, at, limit)
		if err != nil {
			return err
		}
		at = next
	}
	return nil
}

// inspect raises w.syncMark to the sync mark of the frame at the given position, if there is one,
// and returns the next position to examine.
func (w *walk) inspect(s *segmentFile, at, limit LSN) (LSN, error) {
	if !s.known() {
		b, err := w.r.bytes(int64(at-w.o.base(s.seq)), frameHeaderBytes)
		if err == nil {
			w.syncMark = max(w.syncMark, w.unverified(s, at, b))
		}
		return at + frameAlign, err
	}
	frame, _, reason, err := w.frame(s, at, limit)
	if err != nil || reason != "" {
		return at + frameAlign, err
	}
	w.stray++
	w.syncMark = max(w.syncMark, frame.SyncedEnd)
	return frame.End, nil
}

// unverified returns the sync mark of a frame whose checksum cannot be verified, or 0 if the frame
// is implausible. It is used for a segment whose header is invalid but not zero and whose header
// copy is also invalid, so that the generation is lost.
//
// A frame from an earlier use of the file cannot have a sync mark above this segment's header,
// because a segment is reactivated only if none of its frames belongs to the log. A well-formed
// frame with such a sync mark is therefore trusted as evidence that the segment held synced frames.
// A false corruption report is better than silent data loss.
func (w *walk) unverified(s *segmentFile, at LSN, b []byte) LSN {
	h, ok := parseFrameHeader(b)
	if !ok || h.reserved || h.flags != 0 || h.version != frameVersion || !h.kind.known() || h.bodyBytes > MaxBodyBytes {
		return 0
	}
	if h.syncedEnd <= w.o.firstFrame(s.seq) || h.syncedEnd > at || h.syncedEnd%frameAlign != 0 {
		return 0
	}
	return h.syncedEnd
}
