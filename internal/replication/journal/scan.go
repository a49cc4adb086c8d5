package journal

// Summary describes the journal that Scan found.
type Summary struct {
	Segments  int      // number of segments that belong to the log
	Free      int      // number of segment files waiting for use, including the prepared one
	Frames    int      // number of frames in the log
	Start     LSN      // where the first frame starts or would start
	From      LSN      // what Journal.Start would return; no frame at or above it is missing
	End       LSN      // where the last frame ends
	Next      LSN      // where Open would continue the log
	SyncedEnd LSN      // highest sync mark; everything below it must be valid
	Stray     int      // number of valid frames outside the log, left by torn tails
	Stopped   string   // why the log ends at End
	BadCopies []string // synced segments with an invalid header copy, which Open does not need
}

// Scan visits the frames of the log in order, like Open, but modifies nothing. The journal must not
// be open. Scan returns the same errors as Open, together with a summary of what it found before
// the error.
func Scan(o Options, visit func(Frame) error) (Summary, error) {
	o, err := o.withDefaults()
	if err != nil {
		return Summary{}, err
	}
	w, err := walkLog(&o, visit)
	if w == nil {
		return Summary{}, err
	}
	sum := Summary{
		Segments: w.counted(), Frames: w.frames, Start: w.end, End: w.end, SyncedEnd: w.syncMark,
		Stray: w.stray, Stopped: w.stopped,
	}
	sum.Free = len(w.free) + len(w.files) - sum.Segments
	if len(w.files) == 0 {
		return sum, err
	}
	sum.Next = w.o.firstFrame(w.files[0].seq + uint64(sum.Segments))
	sum.From = sum.Next
	for _, s := range w.files[:sum.Segments] {
		if s.headOK && !s.copyOK && w.syncMark > w.o.firstFrame(s.seq) {
			sum.BadCopies = append(sum.BadCopies, s.name)
		}
	}
	if sum.Segments > 0 {
		sum.Start = w.o.firstFrame(w.files[0].seq)
		sum.From = sum.Start
		if p := w.files[0].head.prevEnd; p > 0 {
			sum.From = p
		}
	}
	return sum, err
}
