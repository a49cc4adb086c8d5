package telemetry

// WaitedForClient adds a "recall" span from the end of the last stage until now. Its child span "client" names
// the pod that the request has waited for. Like Fetch, it allocates.
func (io *IO) WaitedForClient(pod string) {
	if io == nil {
		return
	}
	rec, n := &io.rec, int(io.rec.stages)
	if io.Delayed(StageRecall); int(rec.stages) == n {
		return
	}
	c := &Call{r: io.v.r, note: note{name: "client"}, rec: record{kind: kindCall, ref: io.v.r.ids.next(),
		parent: rec.ref.child(n), start: rec.stageTime[n].start, end: rec.stageTime[n].end}}
	c.rec.ref.traceHi, c.rec.ref.traceLo = rec.ref.traceHi, rec.ref.traceLo
	c.Set("remora.client.pod", pod)
	io.calls = append(io.calls, c)
}
