package cold

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// Replica is the local replica of a volume. replication.Group implements it.
type Replica interface {
	// Hold prevents the store from being closed or replaced until release is called. The returned
	// context is canceled when the replica needs the store back.
	Hold(ctx context.Context) (held context.Context, release func(), err error)
	Store() *store.Store
	// Checkpoint makes everything durable that the store contained at the time of the call.
	Checkpoint(ctx context.Context) error
	// DiskRoom returns the free space of the replica's disk in bytes.
	DiskRoom() int64
}

// Config configures a Tier.
type Config struct {
	Replica   Replica
	Name      string            // volume name, as users type it
	ID        string            // replica ID
	Catalogue *catalogue.Client // the volume's catalog, with the store's keys
	FS        disk.FS
	Dir       string // directory of the replica
	// Limit returns the maximum number of data bytes to keep on disk. 0 means no size limit. With
	// neither a size limit nor an age limit, eviction is disabled and evicted data is brought back.
	Limit func() int64
	// After returns how long data may go without being read or written before it is evicted. A nil
	// function or a result of 0 means no age limit.
	After func() time.Duration
	// Timeout is how long a read of cold data waits for the bucket. 0 means FetchTimeout.
	Timeout time.Duration
	// DeniedTimeout is how long a read keeps retrying while the bucket denies access. With 0, it
	// retries only once.
	DeniedTimeout time.Duration
	// Members returns the IDs of the volume's replicas; see catalogue.Move. It may be nil, in which
	// case the replica moves only its own pin.
	Members func(context.Context) ([]string, error)
	// SharedDir is a directory that all replicas can access, through which they release the origin of
	// a replica that was removed. It requires Members, and may be empty.
	SharedDir string
	// MayDownload reports whether this replica downloads the origin in the background now. Otherwise it
	// copies the blocks from its peers. A nil function means always.
	MayDownload func() bool
	// PeersRoom returns the free space, in bytes, of the fullest disk among the other replicas.
	PeersRoom func() int64
	// PeersHot returns the result of Hot on the owner, or nil if the owner is local or does not
	// respond.
	PeersHot func(context.Context) []store.Want
	// Upload takes and uploads an automatic snapshot. It returns false if the volume's owner is on
	// another node.
	Upload func(context.Context) (bool, error)
	// Observe wraps the operations evict, fill, warm, prefetch and readahead with tracing and
	// metrics.
	Observe func(ctx context.Context, operation string, work func(context.Context) error) error
	Logger  *slog.Logger
}

// Tier manages the blocks of a replica that are only in the bucket. It is safe for concurrent use.
type Tier struct {
	cfg       Config
	manifests manifestReads // of this volume

	origin  atomic.Pointer[origin]           // nil unless a lazy restore still needs its snapshot
	reading atomic.Pointer[restore.Snapshot] // snapshot of this volume that fetches try first
	watched atomic.Pointer[store.Store]      // store whose reads are being tracked
	usage   usage
	lastUse lastUse
	sweep   sweep
	hot     hotList
	hits    hitWindow
	meter   downloadMeter
	ahead   readAhead
	chunks  chunkLocks

	timeout, yield time.Duration

	originUnreadable bool        // the replica may have blocks that only its origin has
	originElsewhere  atomic.Bool // Config.SharedDir may have an origin file

	absent, fetches, failures atomic.Int64
	reads, misses             atomic.Int64
	downloaded                atomic.Int64 // bytes downloaded since the last round
	demanded                  atomic.Int64 // when a reader last waited for the bucket, in Unix nanoseconds

	rounding sync.Mutex        // held for a whole round, including its requests
	pinning  sync.Mutex        // keeps drop-behind from evicting while a pin is being moved
	pinned   *restore.Snapshot // snapshot that this process has confirmed as pinned
	lost     []pack.ID         // packs that were missing or corrupt at that time
	unpinned atomic.Bool       // the last round neither found nor created a pin

	background
}

// Open returns a Tier without contacting the bucket. Unless Run is called, data is fetched only on
// demand and only Round evicts.
func Open(cfg Config) (*Tier, error) {
	t := &Tier{cfg: cfg}
	t.ahead.init()
	t.wake, t.next = make(chan struct{}, 1), &outcome{done: make(chan struct{})}
	t.warned = map[string]time.Time{}
	t.timeout, t.yield = cmp.Or(cfg.Timeout, FetchTimeout), fillYield
	t.demanded.Store(time.Now().UnixNano())
	t.meter.begun = make(chan struct{}, 1)
	o, err := readOrigin(&cfg, t.path(pack.OriginFile))
	if o != nil {
		_, errMarker := cfg.FS.Stat(t.path(leavingFile))
		o.leaving.Store(!errors.Is(errMarker, fs.ErrNotExist))
	}
	t.setOrigin(o)
	t.originUnreadable = err != nil
	t.originElsewhere.Store(len(t.sharedOrigins()) > 0)
	if err := t.shareOrigin(); err != nil {
		cfg.Logger.Warn("cannot share the origin file; if this replica is lost, the source snapshot stays pinned", "err", err)
	}
	return t, err
}

// after returns the age limit, or 0 if there is none.
func (t *Tier) after() time.Duration {
	if t.cfg.After == nil {
		return 0
	}
	return t.cfg.After()
}

// evicts reports whether the volume has a size limit or an age limit.
func (t *Tier) evicts() bool { return t.cfg.Limit() > 0 || t.after() > 0 }

// Status reports how many bytes of a replica are resident, evicted and absent, and how many fetches
// from the bucket were made and failed.
type Status struct {
	Resident, Evicted, Absent int64
	Fetches, Failures         int64
}

// Status returns the tier's current status.
func (t *Tier) Status() Status {
	st := Status{Fetches: t.fetches.Load(), Failures: t.failures.Load()}
	if s := t.cfg.Replica.Store(); s != nil {
		c := s.Counts()
		st.Resident, st.Evicted = c.ResidentBytes, c.EvictedBytes
		if !s.Filler.Complete() {
			st.Absent = max(t.absent.Load()-c.FilledBytes, 0)
		}
	}
	return st
}

// errBusy means that the replica's store is temporarily unavailable.
var errBusy = errors.New("the replica is closing or receiving a state transfer")

// withStore calls work while holding the store, so that it is not closed or replaced.
func (t *Tier) withStore(ctx context.Context, work func(context.Context, *store.Store) error) error {
	ctx, release, err := t.cfg.Replica.Hold(ctx)
	if err != nil {
		return errBusy
	}
	defer release()
	return work(ctx, t.cfg.Replica.Store())
}

// watch subscribes to the reads of a store. Volumes that are entirely on disk avoid this overhead.
func (t *Tier) watch(s *store.Store) {
	if s == nil || t.watched.Swap(s) == s {
		return
	}
	s.OnRead(func(id record.BlobID, blocks meta.Bitmap) {
		t.reads.Add(1)
		t.usage.read(id, blocks)
		t.lastUse.read(id)
		t.ahead.read(id, blocks)
	})
}
