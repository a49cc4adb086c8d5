package telemetry

import (
	"context"
	"strconv"
)

// Call is the span of an operation other than a FUSE request, such as an admission review or a
// bucket request. It is not safe for concurrent use. All methods are no-ops on a nil *Call.
type Call struct {
	r     *Recorder
	rec   record
	note  note
	keep  bool
	fetch *fetching // the fetch that made this call, or nil
}

// note holds the variable-size data of a Call, which does not fit in a fixed-size record.
type note struct {
	name   string
	attrs  []attr
	client bool // an outgoing request rather than an incoming one
}

// Call starts a span. traceparent is the caller's W3C traceparent header, and its sampling decision
// is honored. If the header is empty or malformed, the span starts a new trace and is kept. A nil
// *Recorder returns nil.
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

// Context returns a context that carries c. Spans that Recorder.Client starts with this context
// become children of c.
func (c *Call) Context(ctx context.Context) context.Context {
	if c == nil {
		return ctx
	}
	return context.WithValue(ctx, callKey{}, c)
}

// Client starts the span of an outgoing request. The span is a child of the Call in ctx, or starts
// a new trace if ctx has no Call. A nil *Recorder returns nil.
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

// Set adds a string attribute to the span.
func (c *Call) Set(key, text string) {
	if c != nil {
		c.note.attrs = append(c.note.attrs, attr{key: key, text: text})
	}
}

// End ends the span. If failed is true, the span gets the error status.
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

// takeNotes removes and returns the notes of all Call records in records.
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

// parseTraceparent parses a W3C Trace Context traceparent header of version 00, or of a later
// version with the same leading fields.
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
