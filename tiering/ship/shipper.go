package ship

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/upload"
)

// Config of a Shipper.
type Config struct {
	Catalogue *catalogue.Client // of the volume, with the store's keys
	Name      string            // of the volume, for people
	Store     upload.Source
	Every     time.Duration // between segments, while something is written
	Keep      time.Duration // how far back moments can be restored; 0: a day
	// Settle returns nil when Take has been told of all that the group had committed at the call.
	Settle func(context.Context) error
	// Snapshot stores an automatic one.
	Snapshot func(context.Context) error
	// Observe runs work as an operation: ship.
	Observe func(ctx context.Context, operation string, work func(context.Context) error) error
	Now     func() time.Time // the clock that records are stamped by
	Rand    io.Reader        // salts
	Logger  *slog.Logger

	QueueBytes   int64  // wait in memory at most; 0: 64 MiB
	Names        uint32 // of segments that are reserved at a time; 0: 32
	BaseSegments uint32 // behind a base ask for the next; 0: 720
}

// Shipper ships the records of one owner. Take and Status may be called at any time; Cut by one goroutine,
// and Send and Rebase by one, which Run does.
type Shipper struct {
	cfg     Config
	owner   pack.Owner
	encoder encoder
	sender  sender
	grown   chan struct{} // has an element when enough records wait to be compressed

	mu       sync.Mutex
	at       record.Acceptance // of the store
	records  []*record.Record
	segments []*segment
	queued   int64     // bytes of both
	dropping bool      // the chain has ended, and the next has not begun
	based    bool      // the chain has a base
	since    time.Time // see Status
	until    time.Time // likewise
	caughtUp time.Time // when the bucket had everything last
	gaps     int64
	problems [2]error // of the last segment, and the last snapshot
}

// New ships what follows the store's position. Nothing is applied until Take is told of it.
func New(cfg Config) (*Shipper, error) {
	cfg.Keep, cfg.QueueBytes = cmp.Or(cfg.Keep, 24*time.Hour), cmp.Or(cfg.QueueBytes, 64<<20)
	cfg.Names, cfg.BaseSegments = cmp.Or(cfg.Names, 32), cmp.Or(cfg.BaseSegments, 720)
	at := cfg.Store.Position().Acceptance
	owner, err := upload.OwnerOf(cfg.Store, at.Incarnation)
	return &Shipper{cfg: cfg, owner: owner, at: at, caughtUp: cfg.Now(), grown: make(chan struct{}, 1),
		encoder: encoder{last: at.Last, until: cfg.Now().UTC()}}, err
}

// encodeAbove bytes in the queue are compressed before their segment is due.
const encodeAbove = 1 << 20

// memory is about what a record takes of it.
func memory(r *record.Record) int64 { return int64(r.EncodedSize()) + 512 }

// Take is told of committed records, in the order of the log. They never change.
func (s *Shipper) Take(records []*record.Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range records {
		switch {
		case !s.at.Step(r.Kind, r.Name) || s.dropping:
		case s.at.Epoch != s.owner.Epoch || s.queued+memory(r) > s.cfg.QueueBytes:
			s.drop()
		default:
			s.records = append(s.records, r)
			s.queued += memory(r)
		}
	}
	if s.queued >= encodeAbove && len(s.records) > 0 {
		signal(s.grown)
	}
}

// drop ends the chain behind what is queued. s.mu is held.
func (s *Shipper) drop() {
	if !s.dropping {
		s.dropping = true
		s.gaps++
	}
}

func (s *Shipper) endChain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop()
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Status is how far a log is shipped.
type Status struct {
	Since  time.Time     // from when there is no gap up to Until
	Until  time.Time     // the newest moment that can be restored; zero: none of this owner's
	Lag    time.Duration // since the bucket had everything
	Queued int64         // bytes
	Gap    string        // why the moments of now will not be there; "": they will
	Gaps   int64         // so far, without the one at the start
	Err    error         // of what is being tried again
}

// Status returns it.
func (s *Shipper) Status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := Status{Since: s.since, Until: s.until, Lag: max(s.cfg.Now().Sub(s.caughtUp), 0), Queued: s.queued, Gaps: s.gaps,
		Err: cmp.Or(s.problems[:]...)}
	if s.dropping {
		st.Gap = "records were dropped before they could be uploaded"
	} else if !s.based {
		st.Gap = "waiting for a base snapshot"
	}
	return st
}
