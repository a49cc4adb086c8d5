package telemetry

import (
	"context"
	"strconv"
)

// Call is the span of something that is no FUSE request, such as an admission or a request to a bucket. It belongs to one goroutine; all methods do nothing
// on a nil *Call.
type Call struct {
	r     *Recorder
	rec   record
	note  note
	keep  bool
	fetch *fetching // that it is made for, or nil
}

// note is what a record has no room for.
type note struct {
	name   string
	attrs  []attr
	client bool // a request to somebody, not from somebody
}

// Call starts a span now. traceparent is the W3C header of its caller, whose decision to sample is followed; without one, or with
// one that cannot be read, the span begins a trace and is kept. A nil *Recorder returns nil.
func (r *Recorder) Call(name, traceparent string) *Call {
	if r == nil {
		return nil
	}
	c := &Call{r: r, note: note{name: name}, keep: true}
	c.rec = record{kind: kindCall, ref: r.ids.next(), start: r.now()}
	if parent, sampled, ok := parseTraceparent(traceparent); ok {
		c.rec.ref.traceHi, c.rec.ref.traceLo, c.rec.parent = parent.traceHi, parent.traceLo, parent.span
		c.keep = sampled
	}
	return c
}

type callKey struct{}

// Context returns a context for what is done as part of c: the spans of Client are below it.
func (c *Call) Context(ctx context.Context) context.Context {
	if c == nil {
		return ctx
	}
	return context.WithValue(ctx, callKey{}, c)
}

// Client starts the span of a request that this process makes. It is part of the Call whose Context ctx is, or begins a trace. A nil
// *Recorder returns nil.
func (r *Recorder) Client(ctx context.Context, name string) *Call {
	c := r.Call(name, "")
	if c == nil {
		return nil
	}
	c.note.client = true
	c.fetch, _ = ctx.Value(fetchKey{}).(*fetching)
	FetchedFromBucket(ctx)
	if above, ok := ctx.Value(callKey{}).(*Call); ok {
		c.rec.ref.traceHi, c.rec.ref.traceLo, c.rec.parent = above.rec.ref.traceHi, above.rec.ref.traceLo, above.rec.ref.span
		c.keep = above.keep
	}
	return c
}

// Set adds an attribute.
func (c *Call) Set(key, text string) {
	if c != nil {
		c.note.attrs = append(c.note.attrs, attr{key: key, text: text})
	}
}

// End ends the span; failed gives it the status of an error.
func (c *Call) End(failed bool) {
	if c == nil {
		return
	}
	c.rec.end = c.r.now()
	if failed {
		c.rec.errno = -1
	}
	if c.fetch == nil || !c.fetch.adopt(c) {
		c.submit(c.keep)
	}
}

func (c *Call) submit(keep bool) {
	r := c.r
	if r.ring == nil || !keep {
		r.count.sampledOut.Add(1)
		return
	}
	r.notesMu.Lock()
	r.notes[c.rec.ref.span] = &c.note
	r.notesMu.Unlock()
	if r.queue(&c.rec) == putClosed {
		r.forgetNote(c.rec.ref.span)
	}
}

func (r *Recorder) forgetNote(span uint64) {
	r.notesMu.Lock()
	defer r.notesMu.Unlock()
	delete(r.notes, span)
}

// takeNotes returns the notes of the calls among the records, which are forgotten.
func (r *Recorder) takeNotes(records []record) map[uint64]*note {
	var notes map[uint64]*note
	for i := range records {
		if records[i].kind != kindCall {
			continue
		}
		if notes == nil {
			notes = map[uint64]*note{}
			r.notesMu.Lock()
			defer r.notesMu.Unlock()
		}
		id := records[i].ref.span
		notes[id] = r.notes[id]
		delete(r.notes, id)
	}
	return notes
}

func (b *batch) expandCall(rec *record, s *span) {
	n := b.notes[rec.ref.span]
	s.name, s.server, s.client, s.failed = n.name, !n.client, n.client, rec.errno != 0
	s.attrs, s.foreignKeys = append(s.attrs, n.attrs...), true
}

// parseTraceparent reads the header of W3C Trace Context, version 00 or a later one that begins alike.
func parseTraceparent(h string) (parent SpanRef, sampled, ok bool) {
	if len(h) < 55 || h[2] != '-' || h[35] != '-' || h[52] != '-' || h[:2] == "ff" || h[:2] == "00" && len(h) != 55 {
		return parent, false, false
	}
	fields := []struct {
		text string
		to   *uint64
	}{{h[3:19], &parent.traceHi}, {h[19:35], &parent.traceLo}, {h[36:52], &parent.span}}
	for _, f := range fields {
		n, err := strconv.ParseUint(f.text, 16, 64)
		if err != nil || f.text[0] == '+' {
			return SpanRef{}, false, false
		}
		*f.to = n
	}
	flags, err := strconv.ParseUint(h[53:55], 16, 8)
	return parent, flags&1 == 1, err == nil && parent.span != 0 && parent.traceHi|parent.traceLo != 0
}
