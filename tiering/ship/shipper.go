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

// Config configures a Shipper.
type Config struct {
	Catalogue *catalogue.Client // the volume's catalog, with the store's keys
	Name      string            // volume name, for display
	Store     upload.Source
	Every     time.Duration // interval between segments while the volume is being written
	Keep      time.Duration // how far back point-in-time restores reach; 0 means one day
	// Heartbeat is the interval between the empty segments of an idle volume; 0 means one minute.
	Heartbeat time.Duration
	// Settle returns nil once Take has received every record that the replica group had committed
	// at the time of the call.
	Settle func(context.Context) error
	// Confirm returns nil if no standby had been promoted when the call began. A segment counts as
	// shipped only after that, because its upload succeeds at a replaced site too. It may be nil.
	Confirm func(context.Context) error
	// Snapshot takes and uploads an automatic snapshot.
	Snapshot func(context.Context) error
	// Observe wraps the operation ship with tracing and metrics.
	Observe func(ctx context.Context, operation string, work func(context.Context) error) error
	Now     func() time.Time // must be the clock that timestamps the records
	Rand    io.Reader        // source of salts
	Logger  *slog.Logger

	QueueBytes   int64  // memory limit of the queue; 0 means 64 MiB
	Names        uint32 // number of segment names to reserve at a time; 0 means 32
	BaseSegments uint32 // number of segments after which a new base is needed; 0 means 720
}

// Shipper ships the records of one owner. Take, RenewBase and Status may be called at any time. Cut
// must be called from a single goroutine, and so must Send and Rebase; Run does this.
type Shipper struct {
	cfg     Config
	owner   pack.Owner
	created time.Time
	encoder encoder
	sender  sender
	grown   chan struct{} // signaled when enough records are queued for compression
	renewed chan struct{} // signaled by RenewBase

	mu       sync.Mutex
	at       record.Acceptance // position of the store
	records  []*record.Record
	segments []*segment
	queued   int64     // total bytes of records and segments
	dropping bool      // the chain has ended and the next one has not started
	based    bool      // the chain has a base
	since    time.Time // see Status.Since
	until    time.Time // see Status.Until
	caughtUp time.Time // see Status.CaughtUp
	gaps     int64
	oldest   pack.Number // lowest number of a snapshot that may be the base; see RenewBase
	problems [2]error    // errors of the last segment upload and the last snapshot
}

// New returns a Shipper for the records after the store's current position. The store must not
// apply any record before Take is subscribed.
func New(cfg Config) (*Shipper, error) {
	cfg.Keep, cfg.QueueBytes = cmp.Or(cfg.Keep, 24*time.Hour), cmp.Or(cfg.QueueBytes, 64<<20)
	cfg.Names, cfg.BaseSegments = cmp.Or(cfg.Names, 32), cmp.Or(cfg.BaseSegments, 720)
	at := cfg.Store.Position().Acceptance
	owner, err := upload.OwnerOf(cfg.Store, at.Incarnation)
	return &Shipper{cfg: cfg, owner: owner, at: at, created: cfg.Now(),
		grown: make(chan struct{}, 1), renewed: make(chan struct{}, 1),
		encoder: encoder{last: at.Last, until: cfg.Now().UTC()}}, err
}

// encodeAbove is the queue size in bytes at which records are compressed before their segment is
// due.
const encodeAbove = 1 << 20

// memory estimates the memory that a queued record uses.
func memory(r *record.Record) int64 { return int64(r.EncodedSize()) + 512 }

// Take queues committed records, which must arrive in log order and must not be modified
// afterwards.
func (s *Shipper) Take(records []*record.Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range records {
		switch {
		case !s.at.Step(r.Kind, r.Name) || s.dropping:
		case s.at.Epoch != s.owner.Epoch || s.queued+memory(r) > s.cfg.QueueBytes:
			s.drop()
		default:
			r.Buffer.Retain()
			s.records = append(s.records, r)
			s.queued += memory(r)
		}
	}
	if s.queued >= encodeAbove && len(s.records) > 0 {
		signal(s.grown)
	}
}

// RenewBase makes the log continue from a base that is no older than the full snapshot n. Later points
// in time then depend on no earlier pack or segment, which may be lost or corrupt.
func (s *Shipper) RenewBase(n pack.Number) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.oldest = max(s.oldest, n)
	signal(s.renewed)
}

// isOutdated reports whether RenewBase has ruled out a snapshot as the base.
func (s *Shipper) isOutdated(n pack.Number) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return n < s.oldest
}

// drop ends the chain after the records that are already queued. The caller must hold s.mu.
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

// Status describes the progress of log shipping.
type Status struct {
	Since    time.Time     // start of the gap-free interval that ends at Until
	Until    time.Time     // latest restorable time; zero if this owner has none yet
	CaughtUp time.Time     // when the bucket last had all records; zero if it has not since New
	Lag      time.Duration // time since CaughtUp, or else since New
	Queued   int64         // bytes waiting for upload
	Gap      string        // why the current time will not be restorable; empty if it will be
	Gaps     int64         // number of gaps so far, excluding the one at startup
	Err      error         // error of the operation that is being retried
}

// Status returns the shipper's current status.
func (s *Shipper) Status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := Status{Since: s.since, Until: s.until, CaughtUp: s.caughtUp, Queued: s.queued, Gaps: s.gaps,
		Lag: max(s.cfg.Now().Sub(cmp.Or(s.caughtUp, s.created)), 0), Err: cmp.Or(s.problems[:]...)}
	if s.dropping {
		st.Gap = "records were dropped before they could be uploaded"
	} else if !s.based {
		st.Gap = "waiting for a base snapshot"
	}
	return st
}
