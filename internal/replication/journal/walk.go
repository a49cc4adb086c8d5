package journal

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
)

// walk is one read-only pass over a journal that is not being written.
type walk struct {
	o        *Options
	r        reader         // reads one file at a time
	files    []*segmentFile // segment files in ascending order, without gaps
	free     []string       // *.free files of the right size
	obsolete []string       // *.tmp files, and *.free files of the wrong size

	frames   int
	end      LSN    // end of the last frame in the log
	stopped  string // why the walk stopped at end
	syncMark LSN    // highest sync mark in any valid frame or header
	stray    int    // number of valid frames after end
	placed   []Frame
	cut      LSN // position of a valid frame with invalid arena content, or 0
}

// walkLog lists the segment files and visits the frames of the log. If a placed frame has invalid
// arena content, it repeats the walk and ends the log at that frame.
func walkLog(o *Options, visit func(Frame) error) (*walk, error) {
	for cut, syncMark := LSN(0), LSN(0); ; {
		w, err := list(o)
		if err != nil {
			return nil, err
		}
		w.cut, w.syncMark = cut, syncMark
		if err := w.run(visit); err != nil || o.Arena == nil {
			return w, err
		}
		at, err := w.firstBadPlaced()
		if err != nil || at == 0 {
			return w, err
		}
		o.Arena.Again()
		cut, syncMark = at, w.syncMark
	}
}

// firstBadPlaced returns the position of the first frame above the highest sync mark whose arena
// content fails verification, or 0 if there is none.
func (w *walk) firstBadPlaced() (LSN, error) {
	for _, f := range w.uncoveredPlaced() {
		p, err := DecodePlaced(f.Body)
		if err != nil {
			return 0, err
		}
		if good, err := w.o.Arena.Verify(f.Group, f.Replica, p.Placed); err != nil || !good {
			return f.LSN, err
		}
	}
	return 0, nil
}

// uncoveredPlaced returns the KindPlaced frames above the highest sync mark.
func (w *walk) uncoveredPlaced() []Frame {
	for i, f := range w.placed {
		if f.LSN >= w.syncMark {
			return w.placed[i:]
		}
	}
	return nil
}

// segmentFile describes a *.seg file found on disk.
type segmentFile struct {
	seq    uint64
	name   string
	whole  bool // the file has the expected size
	blank  bool // the first page is all zeros
	head   segmentHeader
	headOK bool // the first header is valid; if not, head is the header copy (if copyOK)
	copyOK bool
	frames int // number of frames that belong to the log
}

// known reports whether the generation of the segment's frames is known.
func (s *segmentFile) known() bool { return s.headOK || s.copyOK }

// list reads the directory and the headers of all segments.
func list(o *Options) (*walk, error) {
	names, err := o.FS.List(o.Dir)
	if err != nil {
		return nil, fmt.Errorf("journal: list %s: %w", o.Dir, err)
	}
	slices.Sort(names)
	w := &walk{o: o}
	for _, name := range names {
		if err := w.add(name); err != nil {
			return nil, err
		}
	}
	return w, nil
}

func (w *walk) add(name string) error {
	if strings.HasSuffix(name, tempSuffix) {
		w.obsolete = append(w.obsolete, name)
		return nil
	}
	if strings.HasSuffix(name, freeSuffix) {
		info, err := w.o.FS.Stat(w.o.path(name))
		if err != nil {
			return fmt.Errorf("journal: stat %s: %w", name, err)
		}
		if w.o.isWhole(info) {
			w.free = append(w.free, name)
		} else {
			w.obsolete = append(w.obsolete, name)
		}
		return nil
	}
	seq, ok := parseSegmentName(name)
	if !ok {
		return nil
	}
	s := &segmentFile{seq: seq, name: name}
	w.files = append(w.files, s)
	return w.readHeaders(s)
}

func (w *walk) readHeaders(s *segmentFile) error {
	if err := w.r.open(w.o, s.name, headerPageBytes); err != nil {
		return err
	}
	defer w.r.close()
	info, err := w.r.f.Stat()
	if err != nil {
		return fmt.Errorf("journal: stat %s: %w", s.name, err)
	}
	s.whole = w.o.isWhole(info)
	page, err := w.r.bytes(0, headerPageBytes)
	if err != nil {
		return err
	}
	s.blank = !slices.ContainsFunc(page, func(b byte) bool { return b != 0 })
	if s.head, s.headOK = parseSegmentHeader(page); s.headOK {
		if err := s.head.checkCompatible(w.o, s.name); err != nil {
			return err
		}
		s.headOK = s.head.seq == s.seq
	}
	if page, err = w.r.bytes(w.o.SegmentBytes-headerPageBytes, headerPageBytes); err != nil {
		return err
	}
	tail, ok := parseSegmentHeader(page)
	s.copyOK = ok && tail.seq == s.seq && tail.checkCompatible(w.o, s.name) == nil
	if !s.headOK && s.copyOK {
		s.head = tail
	}
	return nil
}

// run visits the frames of the log in order. It returns a *DamageError, a *MismatchError, an error
// from visit, or an I/O error.
func (w *walk) run(visit func(Frame) error) error {
	if len(w.files) == 0 {
		return nil
	}
	w.end = w.o.base(w.files[0].seq)
	for i, s := range w.files {
		if want := w.files[0].seq + uint64(i); s.seq != want {
			return w.missing(want)
		}
	}
	for i, s := range w.files {
		if !s.headOK {
			if i == 0 && s.seq > 1 {
				// Release waited for this header to be synced, so it cannot be torn.
				w.syncMark = max(w.syncMark, w.o.firstFrame(s.seq))
			}
			return w.stop(i, w.o.base(s.seq), "invalid segment header")
		}
		if i == 0 {
			w.end = w.o.firstFrame(s.seq)
		}
		w.syncMark = max(w.syncMark, s.head.syncedEnd)
		limit, followed := w.limit(i)
		if limit < w.o.firstFrame(s.seq) || limit > w.o.frameLimit(s.seq) {
			// The next header has a valid checksum but an impossible prevEnd, so the log before it
			// cannot be trusted.
			return w.corruption(i+1, w.o.base(s.seq+1), "the header's prevEnd is outside the previous segment")
		}
		at, reason, err := w.segment(s, limit, visit)
		if err != nil {
			return err
		}
		if at < limit || !followed {
			return w.stop(i, at, reason)
		}
	}
	return nil
}

// limit returns the LSN beyond which frames of segment i do not belong to the log, and whether
// another segment follows.
func (w *walk) limit(i int) (LSN, bool) {
	if i+1 < len(w.files) && w.files[i+1].known() {
		return w.files[i+1].head.prevEnd, true
	}
	return w.o.frameLimit(w.files[i].seq), i+1 < len(w.files)
}

// segment visits the frames of a segment. It returns the first position below limit without a valid
// frame, or else limit, and the reason for stopping.
func (w *walk) segment(s *segmentFile, limit LSN, visit func(Frame) error) (LSN, string, error) {
	if err := w.r.open(w.o, s.name, windowBytes); err != nil {
		return 0, "", err
	}
	defer w.r.close()
	at := w.o.firstFrame(s.seq)
	for at < limit {
		frame, h, reason, err := w.frame(s, at, limit)
		if err != nil || reason != "" {
			return at, reason, err
		}
		if err := h.supported(s.name); err != nil {
			return at, "", err
		}
		w.syncMark = max(w.syncMark, frame.SyncedEnd)
		if err := visit(frame); err != nil {
			return at, "", err
		}
		if frame.Kind == KindPlaced && w.o.Arena != nil {
			kept := frame
			kept.Body = bytes.Clone(frame.Body)
			w.placed = append(w.placed, kept)
		}
		s.frames++
		w.frames++
		at = frame.End
		w.end = at
	}
	return at, "the segment is full", nil
}

// frame reads the frame at the given position of the open segment. If there is no valid frame, it
// returns a reason. It returns an error only if reading fails.
func (w *walk) frame(s *segmentFile, at, limit LSN) (Frame, frameHeader, string, error) {
	if at == w.cut {
		return Frame{}, frameHeader{}, "checksum mismatch in the arena content that the frame references", nil
	}
	off := int64(at - w.o.base(s.seq))
	b, err := w.r.bytes(off, frameHeaderBytes)
	if err != nil {
		return Frame{}, frameHeader{}, "", err
	}
	h, ok := parseFrameHeader(b)
	if !ok {
		return Frame{}, h, "no frame starts here", nil
	}
	if !verifyFrameHeader(b, s.head.generation, at) {
		return Frame{}, h, "frame header checksum mismatch", nil
	}
	end := at + LSN(frameBytes(int(h.bodyBytes)))
	if h.bodyBytes > MaxBodyBytes || end > limit {
		return Frame{}, h, "frame length exceeds the available space", nil
	}
	if b, err = w.r.bytes(off, frameHeaderBytes+int(h.bodyBytes)); err != nil {
		return Frame{}, h, "", err
	}
	if len(b) < frameHeaderBytes+int(h.bodyBytes) {
		return Frame{}, h, "the file ends within the frame", nil
	}
	body := b[frameHeaderBytes:]
	if crc32.Update(bodySeed(s.head.generation, at), castagnoli, body) != h.bodyCRC {
		return Frame{}, h, "frame body checksum mismatch", nil
	}
	return Frame{
		LSN: at, End: end, Kind: h.kind, Group: h.group, Replica: h.replica, SyncedEnd: h.syncedEnd, Body: body,
	}, h, "", nil
}

// supported returns a *MismatchError for a valid frame whose format this version does not support.
func (h frameHeader) supported(file string) error {
	mismatch := func(what string, found, expected any) error {
		return &MismatchError{
			File: file, What: what, Found: fmt.Sprint(found), Expected: fmt.Sprint(expected),
			Fix: "the file was written by a newer version of Remora; run that version or a newer one",
		}
	}
	switch {
	case h.version != frameVersion:
		return mismatch("frame version", h.version, frameVersion)
	case !h.kind.known():
		return mismatch("frame kind", h.kind, "payload, binding, hardstate, placed or entry")
	case h.flags != 0:
		return mismatch("frame flags", h.flags, 0)
	case h.reserved:
		return mismatch("a reserved field of a frame", "set", "zero")
	}
	return nil
}
