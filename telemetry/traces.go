package telemetry

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"
)

// Request is a request from the flight recorder, in the form that GET /traces returns.
type Request struct {
	Volume    string `json:"volume"`
	TraceID   string `json:"traceId"`
	SpanID    string `json:"spanId"`
	WaitedFor string `json:"waitedFor"`
	Failed    bool   `json:"failed"`
	Kept      bool   `json:"kept"` // queued for export, so the tracing backend should have it
	Span
}

// Span is a span and its descendants. Names and attributes are the same as in the OTLP export, but
// all attribute values are strings.
type Span struct {
	Name       string            `json:"name"`
	Start      time.Time         `json:"start"`
	Duration   time.Duration     `json:"durationNanos"`
	Attributes map[string]string `json:"attributes,omitempty"`
	Children   []*Span           `json:"children,omitempty"`
}

// Slowest returns up to n requests from the flight recorders that ended within the past duration
// last, slowest first.
func (r *Recorder) Slowest(last time.Duration, n int) []Request { return r.slowest("", last, n) }

// slowest is like Slowest but is restricted to one volume, unless volume is empty.
func (r *Recorder) slowest(volume string, last time.Duration, n int) []Request {
	var entries []flightEntry
	for _, v := range r.allVolumes() {
		if volume != "" && v.name != volume {
			continue
		}
		entries = v.flight.since(entries, r.now(), last)
		slices.SortFunc(entries, func(a, b flightEntry) int { return cmp.Compare(b.rank, a.rank) })
		entries = entries[:min(n, len(entries))]
	}
	b := batch{volumes: r.volumeNames(nil), nodes: r.nodes, clients: &r.clients, skew: r.skew()}
	requests := make([]Request, len(entries))
	for i := range entries {
		requests[i] = entries[i].request(&b)
	}
	return requests
}

// request builds the span tree that exporting the entry would produce.
func (e *flightEntry) request(b *batch) Request {
	rec := &e.rec
	b.records = append(b.records[:0], *rec)
	for i := range int(e.wait.count) {
		b.records = append(b.records, e.wait.record(rec, i))
	}
	byID, failed := map[uint64]*Span{}, false
	b.each(func(s *span) {
		node := &Span{Name: s.name, Start: time.Unix(0, s.start).UTC(), Duration: time.Duration(s.end - s.start)}
		node.Attributes = map[string]string{}
		for _, a := range s.attrs {
			node.Attributes[a.key] = a.String()
		}
		if parent := byID[s.parent]; parent != nil {
			parent.Children = append(parent.Children, node)
		}
		byID[s.ref.span], failed = node, failed || s.failed
	})
	return Request{
		Volume: b.volumes[rec.volume], WaitedFor: causeNames[rec.cause], Failed: failed, Kept: e.kept,
		TraceID: fmt.Sprintf("%x", rec.ref.TraceID()), SpanID: fmt.Sprintf("%x", rec.ref.SpanID()),
		Span: *byID[rec.ref.span],
	}
}

// ServeTraces handles GET /traces?last=30s&slowest=20[&volume=NAME] and returns the slowest
// requests as JSON.
func (r *Recorder) ServeTraces(w http.ResponseWriter, q *http.Request) {
	lastText, slowestText := cmp.Or(q.FormValue("last"), "30s"), cmp.Or(q.FormValue("slowest"), "20")
	last, err := time.ParseDuration(lastText)
	if err != nil || last <= 0 || last > FlightDay {
		http.Error(w, fmt.Sprintf("last=%q: must be a positive duration up to %v, such as 30s", lastText, FlightDay),
			http.StatusBadRequest)
		return
	}
	n, err := strconv.Atoi(slowestText)
	if err != nil || n <= 0 {
		http.Error(w, fmt.Sprintf("slowest=%q: must be a positive integer, such as 20", slowestText),
			http.StatusBadRequest)
		return
	}
	writeJSON(w, r.slowest(q.FormValue("volume"), last, n))
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // fails only if the client has disconnected
}
