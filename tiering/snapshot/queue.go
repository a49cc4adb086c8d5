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
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/upload"
)

// Replica is the volume's log, with this node's replica of it (replication.Group).
type Replica interface {
	// Hold keeps the store as it is until release is called. The context ends when it is needed otherwise.
	Hold(ctx context.Context) (held context.Context, release func(), err error)
	Store() *store.Store
	Still(ctx context.Context, work func(*store.Store) error) error
	Freeze(ctx context.Context, fixed func() (store.Label, error)) (*store.Frozen, error)
	Fetch(ctx context.Context, ino meta.Ino, chunk uint64, first, count uint32) error
	Checkpoint(ctx context.Context) error
	DiskRoom() int64
	GiveBack()
}

// Cold is the part of the replica that is in the bucket (cold.Tier).
type Cold interface {
	InOrigin(absent store.Want) (meta.Bitmap, error)
	ReadFrozen(ctx context.Context, st *store.FrozenState, w store.Want) (store.Content, error)
	Evicts() bool
	Wake()
}

// Config of a Queue.
type Config struct {
	Replica Replica
	Cold    Cold          // nil: there is no such part
	Upload  upload.Config // without the store, and without what a Request says
	// Observe runs work as an operation: freeze, create or clean. It may be nil.
	Observe func(ctx context.Context, operation string, work func(context.Context) error) error
}

// Phases of a snapshot that is not stored.
const (
	Waiting pack.Phase = "waiting" // frozen on this disk; its upload may be under way
	Failed  pack.Phase = "failed"  // given up
)

// Status is where a snapshot is. It has a number once it is stored.
type Status struct {
	pack.Snapshot
	Deleted []pack.Number `json:"deleted,omitempty"` // older ones, by Request.Keep
	Warning string        `json:"warning,omitempty"` // what went wrong after it was stored
	Error   string        `json:"error,omitempty"`   // why it waits, or has failed
	// Finished is when this process has stored it.
	Finished time.Time `json:"-"`
}

// Queue takes the snapshots of one replica:
//
//  1. Freeze keeps the state of a moment on the disk. It does not need the bucket.
//  2. Next uploads the oldest frozen state, so snapshots reach the bucket in the order of their moments.
//  3. When the catalogue has it, the frozen state is dropped. After a death in between, name and time tell.
//
// The store's frozen states are the queue, so whoever opens the replica next goes on. No lock of the store or
// the log is held over a request. All methods may be called at once.
type Queue struct {
	cfg       Config
	wake      chan struct{} // for the uploads
	alert     chan struct{} // for the guard of the disk
	ended     chan struct{} // closed by Run
	uploading sync.Mutex

	mu       sync.Mutex
	jobs     []*job        // the oldest first, with some that are done
	changed  chan struct{} // closed, and replaced, when a job has
	aborted  int
	second   string // of the newest default name
	inSecond int
}

// job is a snapshot. Guarded by Queue.mu.
type job struct {
	frozen       *store.Frozen // nil: it is done
	request      Request
	status       Status
	active       bool  // Next has it
	err          error // of the last attempt at it, or at one before it
	failures     int
	lostAttempts int // attempts in a row that found content lost
}

// remembered jobs are kept for those who ask late.
const maxJobs = 32

func newJob(f *store.Frozen) *job {
	j := &job{frozen: f}
	_ = json.Unmarshal(f.Note, &j.request) // without a note, it is a plain snapshot
	j.status.Snapshot = pack.Snapshot{Phase: Waiting, Name: f.Name, Time: f.Time, Schedule: j.request.Schedule,
		Automatic: j.request.Automatic}
	return j
}

// NewQueue returns one that uploads when Next or Run is called.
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

// Catalogue is the volume's.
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

// refresh makes the jobs say what the store has.
func (q *Queue) refresh(s *store.Store) {
	q.mu.Lock()
	defer q.mu.Unlock()
	frozen := s.Frozen()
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
	j.failures++
}

// broadcast wakes who waits. q.mu is held.
func (q *Queue) broadcast() {
	close(q.changed)
	q.changed = make(chan struct{})
}

// find returns the newest job of a name, or nil. q.mu is held.
func (q *Queue) find(name string) *job {
	for _, j := range slices.Backward(q.jobs) {
		if j.status.Name == name {
			return j
		}
	}
	return nil
}

// Recent returns the snapshots that wait, and the last ones that this process has finished, the oldest first.
func (q *Queue) Recent() []Status {
	q.mu.Lock()
	defer q.mu.Unlock()
	all := make([]Status, len(q.jobs))
	for i, j := range q.jobs {
		all[i] = j.status
	}
	return all
}

// Waiting returns those that wait.
func (q *Queue) Waiting() []Status {
	return slices.DeleteFunc(q.Recent(), func(st Status) bool { return st.Phase != Waiting })
}

// Status returns that of the newest snapshot of a name, or catalogue.ErrNoSnapshot. Unless it waits or has
// failed, the bucket is asked.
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

// Named returns the newest stored snapshot of a name, or catalogue.ErrNoSnapshot.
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

// Wait returns when a snapshot is stored, or with an error when it is given up or the next attempt fails. The
// phase tells which.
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

// Cancel gives up a snapshot that waits, or returns catalogue.ErrNoSnapshot. If the last request of its upload
// is under way, it is stored all the same.
func (q *Queue) Cancel(name string) error {
	return q.withStore(context.Background(), func(_ context.Context, s *store.Store) error {
		for _, f := range s.Frozen() {
			if f.Name == name {
				f.GiveUp(errors.New("the snapshot was deleted"))
				q.refresh(s)
				return nil
			}
		}
		return fmt.Errorf("%w: no snapshot named %s is waiting for upload", catalogue.ErrNoSnapshot, name)
	})
}
