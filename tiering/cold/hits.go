package cold

import (
	"slices"
	"sync"
	"time"
)

const (
	// HitWindow is the time that Hits.Recent covers.
	HitWindow      = 5 * time.Minute
	hitSampleEvery = 10 * time.Second
)

// Reads counts the reads of file data that reached the replica. A read that spans several chunks
// counts once for each chunk.
type Reads struct {
	All int64
	// Missed counts the waits of file operations for the bucket.
	Missed int64
}

// HitRate returns the share of the reads that did not wait for the bucket, or false if there were
// no reads.
func (r Reads) HitRate() (float64, bool) {
	if r.All == 0 && r.Missed == 0 {
		return 0, false
	}
	return 1 - float64(r.Missed)/float64(max(r.All, r.Missed)), true
}

// Hits holds the read counters of a replica.
type Hits struct {
	Total  Reads // since the tier was opened
	Recent Reads // within the last HitWindow
}

// Hits returns the replica's read counters. Reads are counted only while Tiered is true.
func (t *Tier) Hits() Hits {
	total := Reads{All: t.reads.Load(), Missed: t.misses.Load()}
	return Hits{total, t.hits.recent(total)}
}

// Tiered reports whether the volume evicts, or has data that is only in the bucket.
func (t *Tier) Tiered() bool { return t.evicts() || t.origin.Load() != nil || t.Status().Evicted > 0 }

// hitWindow keeps samples of a replica's read counters for HitWindow.
type hitWindow struct {
	mu      sync.Mutex
	samples []hitSample // oldest first
}

type hitSample struct {
	at time.Time
	Reads
}

// recent takes a sample of the counters if one is due, and returns their increase in the window.
func (w *hitWindow) recent(total Reads) Reads {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := len(w.samples); n == 0 {
		w.samples = []hitSample{{at: time.Now()}}
	} else if time.Since(w.samples[n-1].at) >= hitSampleEvery {
		w.samples = append(w.samples, hitSample{time.Now(), total})
	}
	for len(w.samples) > 1 && time.Since(w.samples[1].at) >= HitWindow {
		w.samples = slices.Delete(w.samples, 0, 1)
	}
	return Reads{total.All - w.samples[0].All, total.Missed - w.samples[0].Missed}
}
