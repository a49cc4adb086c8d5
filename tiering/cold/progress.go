package cold

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/volume/report"
)

const (
	sampleEvery   = time.Second
	windowSamples = 30          // the rate and the estimate cover this many samples
	minBusy       = 5           // samples with a request in flight before the bucket can count as slow
	recountEvery  = time.Minute // overwritten blocks need no download, and only a scan finds them
)

// downloadMeter measures the download of the origin.
type downloadMeter struct {
	begun    chan struct{} // signaled when the replica gets an origin
	total    atomic.Int64  // bytes of content at the last count
	inFlight atomic.Int64  // requests to the origin
	fetched  atomic.Int64  // bytes that the origin has returned

	mu      sync.Mutex
	samples []downloadSample // oldest first
	failure error            // why the background download is failing
	lost    store.Want       // the last chunk that the bucket did not have
	lostAt  time.Time        // when that chunk was last requested
}

type downloadSample struct {
	at              time.Time
	filled, fetched int64
	busy            bool // a request to the origin was in flight
}

// record notes the result of the background download of a chunk, or of a whole pass if w is nil. A lost
// chunk stays the failure until that chunk is downloaded, or until reset.
func (m *downloadMeter) record(w *store.Want, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if w != nil && isLost(err) {
		m.lost, m.lostAt = *w, time.Now()
	}
	if err != nil || !isLost(m.failure) || w != nil && *w == m.lost {
		m.failure = err
	}
}

// dueForRetry returns the lost chunk, if it is time to request it again. A pass can take hours, and
// should not report a loss for that long after the objects were put back.
func (m *downloadMeter) dueForRetry() []store.Want {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !isLost(m.failure) || m.lost.Blocks.IsZero() || time.Since(m.lostAt) < retryEvery {
		return nil
	}
	m.lostAt = time.Now()
	return []store.Want{m.lost}
}

// reset forgets the failure.
func (m *downloadMeter) reset() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failure = nil
}

func (m *downloadMeter) add(filled int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n := len(m.samples); n > 0 && filled < m.samples[n-1].filled { // a state transfer resets the count
		m.samples = nil
	}
	m.samples = append(m.samples[max(len(m.samples)-windowSamples+1, 0):],
		downloadSample{time.Now(), filled, m.fetched.Load(), m.inFlight.Load() > 0})
}

// read returns the bytes per second that arrive from the bucket or from peers, whether the bucket is
// slow, and the failure, if any.
func (m *downloadMeter) read() (rate int64, slow bool, failure error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.samples) < 2 {
		return 0, false, m.failure
	}
	first, last, busy := m.samples[0], m.samples[len(m.samples)-1], int64(0)
	for _, s := range m.samples[1:] {
		if s.busy {
			busy++
		}
	}
	rate = int64(float64(last.filled-first.filled) / last.at.Sub(first.at).Seconds())
	return rate, busy >= minBusy && last.fetched-first.fetched < busy*report.SlowBucketRate, m.failure
}

// runMeter samples the download while the replica has an origin, and requests the round that releases
// the origin once no block is absent.
func (t *Tier) runMeter(ctx context.Context) {
	var counted *store.Store
	var countedAt time.Time
	complete := false
	sample := func(ctx context.Context, s *store.Store) (err error) {
		if s.Filler.Complete() && !complete {
			t.Wake()
		}
		if complete = s.Filler.Complete(); !complete && (s != counted || time.Since(countedAt) >= recountEvery) {
			counted, countedAt = s, time.Now()
			err = t.countAbsent(ctx, s)
		}
		t.meter.add(s.Counts().FilledBytes)
		return err
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.meter.begun:
		}
		for ok := true; ok && t.Restoring(); ok = backoff.Sleep(ctx, sampleEvery) {
			t.warn(ctx, "cannot count the data that is still to be downloaded", t.withStore(ctx, sample))
		}
	}
}

// Download returns the progress of a lazy restore, or nil if no block is still to be downloaded.
func (t *Tier) Download() *report.Download {
	s := t.cfg.Replica.Store()
	if s == nil || !t.restoring(s) || t.meter.total.Load() == 0 {
		return nil
	}
	d := &report.Download{Remaining: t.Status().Absent, FromBucket: t.mayDownload()}
	d.Total = max(t.meter.total.Load(), d.Remaining)
	rate, slow, failure := t.meter.read()
	if d.Rate = rate; rate >= record.ChunkSize/windowSamples { // less is noise
		d.ETASeconds = d.Remaining/rate + 1
	}
	// A request that is being retried has not failed yet.
	if outage := t.cfg.Catalogue.Bucket.Outage().Err; outage != nil {
		failure = outage
	}
	switch {
	case !t.evicts() && t.cfg.Replica.DiskRoom() < fillBytes:
		d.Problem = report.DownloadDiskFull
	case !d.FromBucket:
	case errors.Is(failure, errNoSpace) || disk.IsNoSpace(failure):
		d.Problem = report.DownloadDiskFull
	case isLost(failure):
		d.Problem, d.Error = report.DownloadSourceLost, failure.Error()
	case failure != nil:
		d.Problem, d.Error = report.DownloadBucketFailing, failure.Error()
	case slow:
		d.Problem = report.DownloadBucketSlow
	}
	if d.Problem.Blocks() {
		d.ETASeconds = 0
	}
	return d
}
