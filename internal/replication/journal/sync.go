package journal

import (
	"cmp"
)

// span pairs a segment with the end of its frames at the start of a sync.
type span struct {
	s   *segment
	end LSN
}

// Sync makes all frames that were appended before the call durable, and returns the synced end.
// Appends continue during the sync, and concurrent calls share one fdatasync where possible. A
// failure is permanent and is returned as the journal's *FailedError. Callers that append
// KindPlaced frames must use SyncTo instead.
func (j *Journal) Sync() (LSN, error) { return j.SyncTo(j.End()) }

// SyncTo is like Sync, but only for the frames that end at or below want. The caller must already
// have synced the arena content that these frames reference. Later frames may become durable too,
// but do not count as synced.
func (j *Journal) SyncTo(want LSN) (LSN, error) {
	return j.SyncBeside(want, func() error { return nil })
}

// SyncBeside is like SyncTo, but the arena content may still be being synced. It calls awaitContent once,
// after its own syncs, and no frame counts as synced unless that returns nil.
func (j *Journal) SyncBeside(want LSN, awaitContent func() error) (LSN, error) {
	return j.syncSpans(want, awaitContent, func(sp span, _ LSN) error { return sp.s.file.SyncData() })
}

// syncSpans implements SyncBeside. sync must make a span durable, of which the part below synced already is.
func (j *Journal) syncSpans(want LSN, awaitContent func() error, sync func(sp span, synced LSN) error) (LSN, error) {
	j.syncing.Lock()
	defer j.syncing.Unlock()
	spans, synced, err := j.unsynced(want)
	for i := 0; i < len(spans) && err == nil; i++ {
		if err = sync(spans[i], synced); err != nil {
			err = j.fail("sync", spans[i].s.name, err)
		}
	}
	if err := cmp.Or(err, awaitContent()); err != nil {
		return 0, err
	}
	for _, sp := range spans {
		if synced, err = j.publish(sp); err != nil {
			return 0, err
		}
	}
	return synced, nil
}

// unsynced returns the spans that must be synced to make everything below want durable. The result
// is empty if a concurrent Sync already did the work.
func (j *Journal) unsynced(want LSN) ([]span, LSN, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.usable(); err != nil {
		return nil, 0, err
	}
	j.spans = j.spans[:0]
	if j.synced < want {
		for _, s := range j.dirty {
			if s.base < want {
				j.spans = append(j.spans, span{s, min(s.end, want)})
			}
		}
	}
	return j.spans, j.synced, nil
}

// publish records that a span is synced, and closes the segment's file if the segment is finished.
func (j *Journal) publish(sp span) (LSN, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.synced = max(j.synced, sp.end)
	j.advanceSyncMark()
	if sp.s == j.cur || sp.s.end != sp.end {
		return j.synced, nil
	}
	// Spans are in the same order as j.dirty, and finished segments form a prefix of both.
	j.dirty = j.dirty[1:]
	f := sp.s.file
	sp.s.file = nil
	if err := f.Close(); err != nil {
		return 0, j.failLocked("close", sp.s.name, err)
	}
	return j.synced, nil
}
