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

// Request is a request of the flight recorder, as GET /traces has it.
type Request struct {
	Volume    string `json:"volume"`
	TraceID   string `json:"traceId"`
	SpanID    string `json:"spanId"`
	WaitedFor string `json:"waitedFor"`
	Failed    bool   `json:"failed"`
	Kept      bool   `json:"kept"` // for export: a receiver of spans should know the trace ID
	Span
}

// Span is a span with those below it. Names and attributes are those of OTLP; every value is text.
type Span struct {
	Name       string            `json:"name"`
	Start      time.Time         `json:"start"`
	Duration   time.Duration     `json:"durationNanos"`
	Attributes map[string]string `json:"attributes,omitempty"`
	Children   []*Span           `json:"children,omitempty"`
}

// Slowest returns up to n requests of the flight recorders that ended within last, the slowest first.
func (r *Recorder) Slowest(last time.Duration, n int) []Request { return r.slowest("", last, n) }

// slowest is of one volume, or of all for "".
func (r *Recorder) slowest(volume string, last time.Duration, n int) []Request {
	var entries []flightEntry
	for _, v := range r.allVolumes() {
		if volume != "" && v.name != volume {
			continue
		}
		entries = v.flight.since(entries, r.now()-int64(last))
		slices.SortFunc(entries, func(a, b flightEntry) int { return cmp.Compare(b.rank, a.rank) })
		entries = entries[:min(n, len(entries))]
	}
	b := batch{volumes: r.volumeNames(nil), nodes: r.nodes, skew: r.skew()}
	requests := make([]Request, len(entries))
	for i := range entries {
		requests[i] = entries[i].request(&b)
	}
	return requests
}

// request makes a tree of the spans that an export of the entry would have.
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

// ServeTraces answers GET /traces?last=30s&slowest=20[&volume=NAME] with Slowest, as JSON.
func (r *Recorder) ServeTraces(w http.ResponseWriter, q *http.Request) {
	lastText, slowestText := cmp.Or(q.FormValue("last"), "30s"), cmp.Or(q.FormValue("slowest"), "20")
	last, err := time.ParseDuration(lastText)
	if err != nil || last <= 0 || last > FlightWindow {
		http.Error(w, fmt.Sprintf("last=%q: must be a positive duration up to %v, such as 30s", lastText, FlightWindow),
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
	_ = json.NewEncoder(w).Encode(v) // who asked is gone
}
