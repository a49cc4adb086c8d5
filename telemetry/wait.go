package telemetry

import "slices"

// maxParts is room for this node's disk, four peers and an election, and for two of them twice.
const maxParts = 8

// wait is the time that a request waited for a commit, and what filled it.
type wait struct {
	interval
	stage   uint8 // which of the request's it is
	count   uint8 // of parts
	leftOut uint8 // parts for which there was no room
	spent   breakdown

	// Of a fast wait, few get their parts. Until then they are left out, and these say where they are.
	deferred bool
	first    uint64   // event
	before   interval // its commit
	peer     uint64   // that was needed

	parts [maxParts]part
}

// part is an event as one request saw it.
type part struct {
	event
	needed bool // this peer's answer made the majority
	late   bool // the peer had not answered when the wait was over
}

// explain fills in a wait for the record seq, which has just ended:
//
//  1. Its commit is the first one that covers seq. The sync or answer that ended last before that commit
//     made the majority, and the time up to the commit goes to its disk or its peer.
//  2. Syncs between the commit and the end of the wait count, too: a waiter syncs the journal itself, and
//     stays in that call even if two peers are faster.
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
	if committed < w.start { // there was nothing to wait for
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

// complete gives a fast wait its parts, unless newer events have taken their place.
func (t *timeline) complete(w *wait) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w.deferred && t.count-w.first <= timelineEvents {
		w.deferred, w.leftOut = false, 0
		t.copyParts(w)
	}
}

func (w *wait) has(e *event) bool { return e.kind != eventCommit && e.within(w.interval).length() > 0 }

// decidedBy is the peer whose answer was the last thing to end in an interval; 0 if it was no answer.
func (t *timeline) decidedBy(first uint64, in interval) (peer uint64) {
	last := in.start
	for n := first; n < t.count; n++ {
		if e := t.at(n); (e.kind == eventSync || e.kind == eventAck) && e.end >= last && e.end <= in.end {
			last, peer = e.end, e.peer
		}
	}
	return peer
}

// divide gives each cause its share of a wait. before is the wait up to its commit.
func (t *timeline) divide(w *wait, first uint64, before interval, peer uint64) {
	spent := &w.spent
	if t.leaderless != 0 {
		spent[causeElection] = interval{t.leaderless, w.end}.within(before).length()
	}
	unsent, uncounted := before, before // a sync beside the needed peer's work holds nobody up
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
	if peer != 0 || t.follows || spent[causeElection] > 0 {
		spent[causePeer] = max(before.length()-spent[causeDisk]-spent[causePeerDisk]-spent[causeElection], 0)
	}
	spent[causeDisk] += t.syncing(first, interval{before.end, w.end})
}

// syncing is for how much of an interval this node's journal was being synced.
func (t *timeline) syncing(first uint64, in interval) (sum int64) {
	for n := first; n < t.count; n++ {
		if e := t.at(n); e.kind == eventSync {
			sum += e.within(in).length()
		}
	}
	return sum
}

// copyParts gives a wait the events of its time.
func (t *timeline) copyParts(w *wait) {
	for n := w.first; n < t.count; n++ {
		if e := t.at(n); w.has(e) {
			needed := w.peer != 0 && e.peer == w.peer && e.end <= w.before.end
			w.add(part{event: *e, needed: needed, late: e.end > w.end})
		}
	}
	if t.leaderless != 0 {
		w.add(part{event: event{kind: eventElection, interval: interval{t.leaderless, w.end}}})
	}
	w.addLate(t.voters)
}

// addLate adds a part for each voter that has not answered what another one has. If something was sent during
// the wait, answers to older messages do not count.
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
			w.add(part{event: event{kind: eventAck, peer: id, interval: interval{sent, w.end}}, late: true})
		}
	}
}

// add takes a part. When there is no room, the shortest one goes that is not the only one of its source.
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

// record makes the i-th part a child of the request's span "commit".
func (w *wait) record(request *record, i int) record {
	p, commit := &w.parts[i], request.ref
	commit.span = request.ref.child(int(w.stage))
	rec := p.record(commit, commit.child(i), w.interval)
	rec.volume, rec.ofRequest, rec.needed, rec.late = request.volume, true, p.needed, p.late
	return rec
}

// record is the event as a span below parent, cut to an interval.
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
