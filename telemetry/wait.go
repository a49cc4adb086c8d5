package telemetry

import "slices"

// maxParts is the maximum number of parts per wait. It allows for the local disk, four peers, an
// election and two repeats.
const maxParts = 8

// wait is the period during which a request waited for a commit, with the log events of that
// period.
type wait struct {
	interval
	stage   uint8 // index of the request's "commit" stage
	count   uint8 // number of entries used in parts
	leftOut uint8 // number of parts omitted
	spent   breakdown

	// Few fast waits are exported with their parts, so copying the parts is deferred. While
	// deferred is true, the parts count as omitted and the next three fields locate them in the
	// timeline.
	deferred bool
	first    uint64   // index of the first relevant timeline event
	before   interval // from the start of the wait to its commit
	peer     uint64   // the peer that completed the quorum, or 0

	parts [maxParts]part
}

// part is a timeline event as it relates to one request.
type part struct {
	event
	needed bool // this peer's acknowledgment completed the quorum
	late   bool // the peer had not acknowledged when the wait ended
}

// explain attributes the time of a just-completed wait for the log record seq:
//
//  1. The wait's commit is the first one that covers seq. The last sync or acknowledgment before
//     that commit completed the quorum, so the time up to the commit is attributed to that disk or
//     peer.
//  2. Local syncs between the commit and the end of the wait also count, because a waiter syncs the
//     journal itself and stays blocked in that sync even if two peers finish first.
func (t *timeline) explain(w *wait, seq uint64) {
	w.count, w.leftOut, w.spent, w.deferred = 0, 0, breakdown{}, false
	t.mu.Lock()
	defer t.mu.Unlock()
	first, committed := t.count, w.end
	for ; first > 0 && t.count-first < timelineEvents; first-- {
		e := t.at(first - 1)
		if e.kind != eventCommit {
			continue
		}
		if e.lastSeq >= seq {
			committed = min(committed, e.end)
		}
		if e.end < w.start {
			break
		}
	}
	if committed < w.start { // the record was committed before the wait began
		return
	}
	w.first, w.before = first, interval{w.start, committed}
	w.peer = t.decidedBy(first, w.before)
	t.divide(w, first, w.before, w.peer)
	if w.deferred = w.length() < slowFloor; !w.deferred {
		t.copyParts(w)
		return
	}
	for n := first; n < t.count; n++ {
		if w.has(t.at(n)) {
			w.leftOut++
		}
	}
}

// complete copies the deferred parts of a fast wait, unless newer events have overwritten them.
func (t *timeline) complete(w *wait) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w.deferred && t.count-w.first <= timelineEvents {
		w.deferred, w.leftOut = false, 0
		t.copyParts(w)
	}
}

func (w *wait) has(e *event) bool { return e.kind != eventCommit && e.within(w.interval).length() > 0 }

// decidedBy returns the peer whose acknowledgment was the last sync or acknowledgment to end within
// the interval. It returns 0 if a local sync ended last or there was no such event.
func (t *timeline) decidedBy(first uint64, in interval) (peer uint64) {
	last := in.start
	for n := first; n < t.count; n++ {
		if e := t.at(n); (e.kind == eventSync || e.kind == eventAck) && e.end >= last && e.end <= in.end {
			last, peer = e.end, e.peer
		}
	}
	return peer
}

// divide splits the duration of a wait among the causes. before is the portion of the wait that
// precedes its commit.
func (t *timeline) divide(w *wait, first uint64, before interval, peer uint64) {
	spent := &w.spent
	if t.leaderless != 0 {
		spent[causeElection] = interval{t.leaderless, w.end}.within(before).length()
	}
	// A local sync that overlaps the work of the quorum-completing peer does not delay the request,
	// so only the time before sending counts for the local disk.
	unsent, uncounted := before, before
	for n := first; n < t.count; n++ {
		switch e := t.at(n); {
		case e.kind == eventElection:
			spent[causeElection] += e.within(before).length()
		case e.kind == eventAck && e.peer == peer && e.end > before.start && e.end <= before.end:
			unsent.end = min(unsent.end, max(e.start, before.start))
			if queue, journal, known := e.atPeer(); known {
				onDisk := interval{queue.start, journal.end}.within(uncounted)
				spent[causePeerDisk] += onDisk.length()
				uncounted.start = onDisk.end
			}
		}
	}
	spent[causeDisk] = t.syncing(first, unsent)
	if peer != 0 || t.leader != 0 || spent[causeElection] > 0 {
		spent[causePeer] = max(before.length()-spent[causeDisk]-spent[causePeerDisk]-spent[causeElection], 0)
	}
	spent[causeDisk] += t.syncing(first, interval{before.end, w.end})
}

// syncing returns how much of the interval was spent syncing the local journal.
func (t *timeline) syncing(first uint64, in interval) (sum int64) {
	for n := first; n < t.count; n++ {
		if e := t.at(n); e.kind == eventSync {
			sum += e.within(in).length()
			in.start = min(max(in.start, e.end), in.end) // commits may overlap
		}
	}
	return sum
}

// copyParts copies the events that overlap the wait into its parts.
func (t *timeline) copyParts(w *wait) {
	for n := w.first; n < t.count; n++ {
		if e := t.at(n); w.has(e) {
			needed := w.peer != 0 && e.peer == w.peer && e.end <= w.before.end
			w.add(part{event: *e, needed: needed, late: e.end > w.end})
		}
	}
	if t.leaderless != 0 {
		w.add(part{kind: eventElection, interval: interval{t.leaderless, w.end}})
	}
	if t.leader != 0 && w.peer == 0 { // only the leader knows which of its followers was slow
		w.add(part{kind: eventAck, peer: t.leader, interval: w.before, needed: true})
		return
	}
	w.addLate(t.voters)
}

// addLate adds a part marked late for each voter that has not acknowledged records that another
// voter has. If records were sent during the wait, acknowledgments of older messages do not count.
func (w *wait) addLate(voters []uint64) {
	sent := w.end
	for i := range w.parts[:w.count] {
		if p := &w.parts[i]; p.kind == eventAck && (sent == w.end || sent < w.start) {
			sent = p.start
		}
	}
	for _, id := range voters {
		acked := func(p part) bool { return p.peer == id && (p.needed || p.start >= w.start || sent < w.start) }
		if sent < w.end && !slices.ContainsFunc(w.parts[:w.count], acked) {
			w.add(part{kind: eventAck, peer: id, interval: interval{sent, w.end}, late: true})
		}
	}
}

// add appends a part. If the wait is full, add evicts the shortest part whose source (the local
// disk, a peer or elections) has at least one other part.
func (w *wait) add(p part) {
	if w.count < maxParts {
		w.parts[w.count] = p
		w.count++
		return
	}
	w.leftOut++
	var all [maxParts + 1]part
	all[copy(all[:], w.parts[:])] = p
	evict, shortest := maxParts, w.length()+1
	for i := range all {
		d := all[i].within(w.interval).length()
		for j := 0; j < len(all) && d < shortest; j++ {
			if j != i && all[j].kind == all[i].kind && all[j].peer == all[i].peer {
				evict, shortest = i, d
			}
		}
	}
	copy(w.parts[evict:], all[evict+1:])
}

// record converts the i-th part into a child of the request's "commit" span.
func (w *wait) record(request *record, i int) record {
	p, commit := &w.parts[i], request.ref
	commit.span = request.ref.child(int(w.stage))
	rec := p.record(commit, commit.child(i), w.interval)
	rec.volume, rec.ofRequest, rec.needed, rec.late = request.volume, true, p.needed, p.late
	return rec
}

// record converts the event into a child span of parent, clipped to the given interval.
func (e *event) record(parent SpanRef, id uint64, to interval) record {
	cut := e.within(to)
	rec := record{
		kind: kindPart, ref: SpanRef{parent.traceHi, parent.traceLo, id}, parent: parent.span,
		start: cut.start, end: cut.end, peer: e.peer,
	}
	if e.kind == eventElection {
		rec.kind = kindElection
	}
	if queue, journal, known := e.atPeer(); known {
		rec.addStage(StageQueue, queue.within(cut))
		rec.addStage(StageJournal, journal.within(cut))
	}
	return rec
}
