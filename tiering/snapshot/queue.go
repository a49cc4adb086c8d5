package snapshot

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/upload"
)

// Replica is the local replica of a volume, together with its log. replication.Group implements it.
type Replica interface {
	// Hold prevents the store from being closed or replaced until release is called. The returned
	// context is canceled when the replica needs the store back.
	Hold(ctx context.Context) (held context.Context, release func(), err error)
	Store() *store.Store
	Still(ctx context.Context, work func(*store.Store) error) error
	Freeze(ctx context.Context, fixed func() (store.Label, error)) (*store.Frozen, error)
	Fetch(ctx context.Context, ino meta.Ino, chunk uint64, first, count uint32) error
	Checkpoint(ctx context.Context) error
	DiskRoom() int64
	GiveBack()
}

// Cold gives access to the replica's blocks that are only in the bucket. cold.Tier implements it.
type Cold interface {
	InOrigin(absent store.Want) (meta.Bitmap, error)
	OriginSeals(ctx context.Context, st *store.FrozenState, absent store.Want) ([]record.Seal, error)
	ReadFrozen(ctx context.Context, st *store.FrozenState, w store.Want) (store.Content, error)
	Evicts() bool
	Wake()
}

// Config configures a Queue.
type Config struct {
	Replica Replica
	Cold    Cold          // nil if the replica has no cold tier
	Upload  upload.Config // template; the store and the Request fields are set per upload
	// AwaitCommitted returns once the replica has everything that its group has committed. It replaces
	// FreezeHooks.Sync in a process that is not the volume's owner.
	AwaitCommitted func(context.Context) error
	// StoredFull is called when a snapshot with Request.Full is stored. It may be nil.
	StoredFull func(pack.Number)
	// Observe wraps the operations freeze, create and clean with tracing and metrics. It may be
	// nil.
	Observe func(ctx context.Context, operation string, work func(context.Context) error) error
}

// The phases of a snapshot that is not in the bucket.
const (
	Waiting pack.Phase = "waiting" // frozen on the local disk; the upload may be in progress
	Failed  pack.Phase = "failed"  // aborted
)

// Status is the state of a snapshot. Number is set once the snapshot is stored.
type Status struct {
	pack.Snapshot
	Deleted []pack.Number `json:"deleted,omitempty"` // older snapshots pruned because of Request.Keep
	Warning string        `json:"warning,omitempty"` // a limit is close, or cleanup failed
	Error   string        `json:"error,omitempty"`   // why the snapshot is still waiting or has failed
	// ErrorCode classifies Error.
	ErrorCode snapshotapi.Code `json:"errorCode,omitempty"`
	// Finished is when this process completed the upload.
	Finished time.Time `json:"-"`
}

// Queue takes and uploads the snapshots of one replica:
//
//  1. Freeze keeps a point-in-time state on the local disk. It does not need the bucket.
//  2. Next uploads the oldest frozen state, so snapshots reach the bucket in chronological order.
//  3. Once the catalog lists the snapshot, the frozen state is dropped. After a crash between these
//     two actions, the snapshot is recognized by its name and time.
//
// The store's frozen states are the persistent queue, so the next process that opens the replica
// continues the uploads. No store or log lock is held during a bucket request. Queue is safe for
// concurrent use.
type Queue struct {
	cfg       Config
	wake      chan struct{} // wakes the upload loop
	alert     chan struct{} // wakes the disk space check
	ended     chan struct{} // closed when Run returns
	uploading sync.Mutex
	limits    limits

	mu       sync.Mutex
	jobs     []*job        // oldest first, including some finished jobs
	changed  chan struct{} // closed and replaced whenever a job changes
	aborted  int
	second   string // timestamp of the newest default name
	inSecond int
}

// job tracks one snapshot. Its fields are guarded by Queue.mu.
type job struct {
	frozen       *store.Frozen // nil once the job is finished
	request      Request
	status       Status
	active       bool  // Next is uploading this job
	err          error // last upload error of this job or of a job ahead of it
	failures     int
	lostAttempts int // consecutive attempts that found blocks missing or corrupt
}

// maxJobs is the number of jobs kept in memory, so that clients can query recently finished ones.
const maxJobs = 32

func newJob(f *store.Frozen) *job {
	j := &job{frozen: f}
	_ = json.Unmarshal(f.Note, &j.request) // a frozen state without a note gets the default Request
	j.status.Snapshot = pack.Snapshot{Phase: Waiting, Name: f.Name, Time: f.Time, Schedule: j.request.Schedule,
		Automatic: j.request.Automatic}
	return j
}

// NewQueue returns a queue. Uploads happen only when Next or Run is called.
func NewQueue(cfg Config) *Queue {
	if cfg.Observe == nil {
		cfg.Observe = func(ctx context.Context, _ string, work func(context.Context) error) error { return work(ctx) }
	}
	q := &Queue{cfg: cfg, wake: make(chan struct{}, 1), alert: make(chan struct{}, 1),
		ended: make(chan struct{}), changed: make(chan struct{})}
	if s := cfg.Replica.Store(); s != nil {
		q.refresh(s)
	}
	return q
}

// Catalogue returns a client for the volume's catalog.
func (q *Queue) Catalogue() *catalogue.Client { return q.cfg.Upload.Catalogue() }

func (q *Queue) withStore(ctx context.Context, work func(context.Context, *store.Store) error) error {
	ctx, release, err := q.cfg.Replica.Hold(ctx)
	if err != nil {
		return err
	}
	defer release()
	s := q.cfg.Replica.Store()
	q.refresh(s)
	return work(ctx, s)
}

func (q *Queue) observe(ctx context.Context, operation string, work func(context.Context, *store.Store) error,
) error {
	return q.cfg.Observe(ctx, operation, func(ctx context.Context) error { return q.withStore(ctx, work) })
}

var errReplaced = fmt.Errorf("%w: the replica's state was replaced by a state transfer from a peer", store.ErrDropped)

// refresh reconciles the jobs with the store's frozen states.
func (q *Queue) refresh(s *store.Store) {
	q.mu.Lock()
	defer q.mu.Unlock()
	frozen := s.Freezer.Frozen()
	for _, j := range q.jobs {
		if j.frozen == nil || j.active || j.frozen.Err() == nil && slices.Contains(frozen, j.frozen) {
			continue
		}
		j.fail(cmp.Or(j.frozen.Err(), errReplaced))
		j.frozen, j.status.Phase = nil, Failed
		if !j.request.Automatic {
			q.aborted++
		}
		q.broadcast()
		q.cfg.Replica.GiveBack()
	}
	for _, f := range frozen {
		if f.Err() == nil && !slices.ContainsFunc(q.jobs, func(j *job) bool { return j.frozen == f }) {
			q.jobs = append(q.jobs, newJob(f))
		}
	}
	done := slices.IndexFunc(q.jobs, func(j *job) bool { return j.frozen == nil })
	if len(q.jobs) > maxJobs && done >= 0 {
		q.jobs = slices.Delete(q.jobs, done, done+1)
	}
}

func (j *job) fail(err error) {
	j.err, j.status.Error = err, upload.Explain(err)
	j.status.ErrorCode = snapshotapi.CodeFailed
	if errors.Is(err, bucket.ErrNoRoom) {
		j.status.ErrorCode = snapshotapi.CodeBucketFull
	}
	j.failures++
}

// broadcast wakes all goroutines in Wait. The caller must hold q.mu.
func (q *Queue) broadcast() {
	close(q.changed)
	q.changed = make(chan struct{})
}

// find returns the newest job with the given name, or nil. The caller must hold q.mu.
func (q *Queue) find(name string) *job {
	for _, j := range slices.Backward(q.jobs) {
		if j.status.Name == name {
			return j
		}
	}
	return nil
}

// Recent returns the queued snapshots and those that this process finished recently, oldest first.
func (q *Queue) Recent() []Status {
	q.mu.Lock()
	defer q.mu.Unlock()
	all := make([]Status, len(q.jobs))
	for i, j := range q.jobs {
		all[i] = j.status
	}
	return all
}

// Waiting returns the snapshots that are waiting for upload.
func (q *Queue) Waiting() []Status {
	return slices.DeleteFunc(q.Recent(), func(st Status) bool { return st.Phase != Waiting })
}

// Status returns the status of the newest snapshot with the given name, or catalogue.ErrNoSnapshot.
// It queries the bucket unless the snapshot is waiting or has failed.
func (q *Queue) Status(ctx context.Context, name string) (Status, error) {
	for _, st := range slices.Backward(q.Recent()) {
		if st.Name == name && st.Phase == pack.Stored {
			break
		} else if st.Name == name {
			return st, nil
		}
	}
	c, err := q.Catalogue().Catalogue(ctx)
	if err != nil {
		return Status{}, err
	}
	entry, err := Named(c, name)
	return Status{Snapshot: entry}, err
}

// Named returns the newest stored snapshot with the given name, or catalogue.ErrNoSnapshot.
func Named(c *pack.Catalogue, name string) (pack.Snapshot, error) {
	for _, s := range slices.Backward(c.Snapshots) {
		if s.Name == name && s.Phase == pack.Stored {
			return s, nil
		}
	}
	return pack.Snapshot{}, fmt.Errorf("%w: the bucket has no snapshot named %s; run remora snapshot list to "+
		"see the names",
		catalogue.ErrNoSnapshot, name)
}

var errClosing = errors.New("the replica is being closed")

// Wait blocks until the named snapshot is stored. It returns an error if the snapshot is aborted or
// the next upload attempt fails; the returned phase distinguishes the two cases.
func (q *Queue) Wait(ctx context.Context, name string) (Status, error) {
	q.mu.Lock()
	j := q.find(name)
	if j == nil {
		q.mu.Unlock()
		return q.Status(ctx, name)
	}
	defer q.mu.Unlock()
	for before := j.failures; j.frozen != nil && j.failures == before; {
		changed, err := q.changed, error(nil)
		q.mu.Unlock()
		select {
		case <-changed:
		case <-q.ended:
			err = errClosing
		case <-ctx.Done():
			err = ctx.Err()
		}
		if q.mu.Lock(); err != nil {
			return j.status, err
		}
	}
	return j.status, j.err
}

// Cancel aborts a queued snapshot, or returns catalogue.ErrNoSnapshot. If the final request of the
// upload is already in flight, the snapshot is stored anyway.
func (q *Queue) Cancel(name string) error {
	return q.withStore(context.Background(), func(_ context.Context, s *store.Store) error {
		for _, f := range s.Freezer.Frozen() {
			if f.Name == name {
				f.Abort(errors.New("the snapshot was deleted"))
				q.refresh(s)
				return nil
			}
		}
		return fmt.Errorf("%w: no snapshot named %s is waiting for upload", catalogue.ErrNoSnapshot, name)
	})
}
