package cold

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/restore"
)

// Replica is this node's copy of a volume (replication.Group).
type Replica interface {
	// Hold keeps Store as it is until release is called. The context ends when it is needed otherwise.
	Hold(ctx context.Context) (held context.Context, release func(), err error)
	Store() *store.Store
	// Checkpoint makes durable what the store had at the call.
	Checkpoint(ctx context.Context) error
	// DiskRoom is how many bytes its disk may still take.
	DiskRoom() int64
}

// Config of a Tier.
type Config struct {
	Replica   Replica
	Name      string            // of the volume, as users type it
	ID        string            // of the replica
	Catalogue *catalogue.Client // of the volume, with the store's keys
	FS        disk.FS
	Dir       string // of the replica
	// Limit is how many bytes of content stay on the disk; 0: all, and what has left is brought back.
	Limit func() int64
	// Members are the IDs of the volume's replicas; see catalogue.Move.
	Members func(context.Context) ([]string, error)
	// PeersRoom is how many bytes the fullest disk of the other replicas may still take.
	PeersRoom func() int64
	// PeersHot is what Hot returns at the owner; nil if that is here, or does not answer.
	PeersHot func(context.Context) []store.Want
	// Upload stores an automatic snapshot; false if the volume's owner is not here.
	Upload func(context.Context) (bool, error)
	// Observe runs work as an operation: evict, fill, warm or readahead.
	Observe func(ctx context.Context, operation string, work func(context.Context) error) error
	Logger  *slog.Logger
}

// Tier is the part of a replica that is in the bucket. All methods may be called at once.
type Tier struct {
	cfg     Config
	origin  atomic.Pointer[origin]           // nil: there is none, or not any more
	reading atomic.Pointer[restore.Snapshot] // of the volume, where blocks are looked for first
	watched atomic.Pointer[store.Store]      // that tells of its reads
	usage   usage
	ahead   readAhead
	chunks  chunkLocks

	timeout, yield time.Duration

	absent, fetches, failures atomic.Int64
	downloaded                atomic.Int64 // bytes, since the last round
	demanded                  atomic.Int64 // when a reader has waited last, in Unix nanoseconds

	rounding sync.Mutex        // held over a round, with its requests
	pinning  sync.Mutex        // held while it moves a pin by what is evicted
	pinned   *restore.Snapshot // that this process is sure to have pinned
	unpinned atomic.Bool       // the last round has found no pin, and made none

	background
}

// Open makes no request. Without Run, content comes on demand, and only Round evicts.
func Open(cfg Config) (*Tier, error) {
	t := &Tier{cfg: cfg, ahead: readAhead{queue: make(chan chunkID, 4*aheadChunks)}}
	t.ahead.passed = make(chan passedChunk, 4*aheadChunks)
	t.wake, t.next = make(chan struct{}, 1), &outcome{done: make(chan struct{})}
	t.warned = map[string]time.Time{}
	t.timeout, t.yield = FetchTimeout, fillYield
	t.demanded.Store(time.Now().UnixNano())
	o, err := readOrigin(&cfg)
	t.origin.Store(o)
	return t, err
}

// Status is where a replica's content is, in bytes, and how often readers have waited for the bucket.
type Status struct {
	Resident, Evicted, Absent int64
	Fetches, Failures         int64
}

// Status returns it.
func (t *Tier) Status() Status {
	st := Status{Fetches: t.fetches.Load(), Failures: t.failures.Load()}
	if s := t.cfg.Replica.Store(); s != nil {
		c := s.Counts()
		st.Resident, st.Evicted = c.ResidentBytes, c.EvictedBytes
		if !s.Complete() {
			st.Absent = max(t.absent.Load()-c.FilledBytes, 0)
		}
	}
	return st
}

// errBusy: the replica has no store now.
var errBusy = errors.New("the replica is closing or receiving a state transfer")

// withStore calls work with a store that stays.
func (t *Tier) withStore(ctx context.Context, work func(context.Context, *store.Store) error) error {
	ctx, release, err := t.cfg.Replica.Hold(ctx)
	if err != nil {
		return errBusy
	}
	defer release()
	return work(ctx, t.cfg.Replica.Store())
}

// watch has a store tell of its reads. Volumes that have all on their disks are spared that.
func (t *Tier) watch(s *store.Store) {
	if s == nil || t.watched.Swap(s) == s {
		return
	}
	s.OnRead(func(id record.BlobID, blocks meta.Bitmap) {
		t.usage.read(id, blocks)
		t.ahead.read(id, blocks)
	})
}
