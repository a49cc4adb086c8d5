// Package local is this node's replica of a volume, as all parts of its group share it: who it is, its files,
// its store, how far it has come, and whether it goes on.
//
// Its input is the replica's directory. It never reads the journal or talks to a peer, and never calls
// another part. So whoever asks it something may hold any lock.
package local

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk/failstop"
	"github.com/remora-storage/remora/sidecar/replication/members"
)

// ErrUnavailable: this replica cannot answer now.
var ErrUnavailable = errors.New("the replica is unavailable: it is catching up, has no leader or has stopped")

// Config of a Replica.
type Config struct {
	Dir    *diskdir.Replica
	FS     *failstop.FS
	Keys   *seal.Keys // nil: sealing is off
	Peers  PeersConfig
	Logger *slog.Logger
	// StoreOptions are those that do not follow from the rest.
	StoreOptions store.Config
}

// Replica is one copy of a volume on this node, or a witness.
type Replica struct {
	Config
	ID, Group uint64

	// The log changes these with its lock held, and wakes who waits for them.
	failure        atomic.Pointer[error]
	closing        atomic.Bool
	replacingState atomic.Bool
	applied        atomic.Uint64

	checkpointed atomic.Uint64
	store        atomic.Pointer[store.Store]
	replaced     atomic.Bool
	salts        []byte // what the file of salts has; nil: not known. Used by who makes checkpoints

	mu       sync.Mutex
	released *sync.Cond
	holds    map[context.Context]context.CancelFunc
}

// New returns a replica whose store is not open yet.
func New(cfg Config) *Replica {
	info := cfg.Dir.Info()
	cfg.Peers = cfg.Peers.withDefaults()
	r := &Replica{Config: cfg, ID: uint64(info.Replica), Group: uint64(info.Group)}
	r.released, r.holds = sync.NewCond(&r.mu), map[context.Context]context.CancelFunc{}
	return r
}

// Name is a replica's ID as people see it.
func Name(id uint64) string { return diskdir.ID(id).String() }

// IsWitness tells whether this replica keeps records and no state.
func (r *Replica) IsWitness() bool { return r.Peers.Witness }

// Wanted are the members that the Volume object names now.
func (r *Replica) Wanted() members.Wanted {
	if r.Peers.Members == nil {
		return nil
	}
	return r.Peers.Members()
}

// Err is why the replica has failed; nil while it has not.
func (r *Replica) Err() error {
	if err := r.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// SetFailed keeps and logs the first failure.
func (r *Replica) SetFailed(err error) {
	if r.failure.CompareAndSwap(nil, &err) {
		r.Logger.Error("replica stopped", "replica", Name(r.ID), "err", err)
		if r.Peers.Failed != nil {
			r.Peers.Failed()
		}
	}
}

// Closing tells whether the replica is being closed, or was.
func (r *Replica) Closing() bool { return r.closing.Load() }

// SetClosing says so.
func (r *Replica) SetClosing() { r.closing.Store(true) }

// Stopped tells whether the replica has failed or is closing.
func (r *Replica) Stopped() bool { return r.Err() != nil || r.Closing() }

// ReplacingState tells whether the store is being replaced by a peer's. The replica is a member meanwhile,
// with its log and its votes, and applies nothing.
func (r *Replica) ReplacingState() bool { return r.replacingState.Load() }

// SetReplacingState says so.
func (r *Replica) SetReplacingState(replacing bool) { r.replacingState.Store(replacing) }

// Applied is the newest index that the store has.
func (r *Replica) Applied() record.Index { return record.Index(r.applied.Load()) }

// SetApplied moves it.
func (r *Replica) SetApplied(i record.Index) { r.applied.Store(uint64(i)) }

// Checkpointed is the index of the newest checkpoint that is durable.
func (r *Replica) Checkpointed() record.Index { return record.Index(r.checkpointed.Load()) }

// SetCheckpointed moves it.
func (r *Replica) SetCheckpointed(i record.Index) { r.checkpointed.Store(uint64(i)) }

// RebuildRate returns the bytes per second at which absent content may be fetched in the background.
func (r *Replica) RebuildRate() int64 {
	if r.Peers.RebuildRate != nil {
		if rate := r.Peers.RebuildRate(); rate > 0 {
			return rate
		}
	}
	return r.Peers.FillRate
}
