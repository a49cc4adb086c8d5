// Package local holds the state of this node's replica that all components of a replica group
// share: its identity, its files, its store, its applied and checkpointed indexes, and whether it
// has stopped.
//
// Its input is the replica's directory. It never reads the journal, contacts a peer or calls
// another component, so its callers may hold any lock.
package local

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/failstop"
	"github.com/remora-storage/remora/internal/replication/members"
)

// ErrUnavailable means that this replica cannot serve the request at present.
var ErrUnavailable = errors.New("the replica is unavailable: it is catching up, has no leader or has stopped")

// Config configures a Replica.
type Config struct {
	Dir    *diskdir.Replica
	FS     *failstop.FS
	Keys   *seal.Keys // nil disables encryption
	Peers  PeersConfig
	Logger *slog.Logger
	// StoreOptions holds the store settings that are not derived from the other fields.
	StoreOptions store.Config
}

// Replica is this node's member of a volume's replica group: either a full replica or a witness.
type Replica struct {
	Config
	ID, Group uint64

	// The log changes these fields while holding its lock, and then wakes the goroutines that wait
	// for them.
	failure        atomic.Pointer[error]
	closing        atomic.Bool
	replacingState atomic.Bool
	applied        atomic.Uint64

	checkpointed atomic.Uint64
	store        atomic.Pointer[store.Store]
	covered      atomic.Pointer[store.Store] // the store whose absent blocks are all in a pinned snapshot
	replaced     atomic.Bool
	salts        []byte // cached contents of the salts file, or nil; used only during checkpoints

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

// Name formats a replica ID for display.
func Name(id uint64) string { return diskdir.ID(id).String() }

// IsWitness reports whether this replica is a witness, which stores the log but no volume state.
func (r *Replica) IsWitness() bool { return r.Peers.Witness }

// Wanted returns the members that the Volume object currently lists.
func (r *Replica) Wanted() members.Wanted {
	if r.Peers.Members == nil {
		return nil
	}
	return r.Peers.Members()
}

// Err returns the error that stopped the replica, or nil if it has not failed.
func (r *Replica) Err() error {
	if err := r.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// SetFailed records and logs the replica's first failure. Later failures are ignored.
func (r *Replica) SetFailed(err error) {
	if disk.IsNoSpace(err) { // callers would retry forever
		err = fmt.Errorf("%s: %w", err.Error(), syscall.EIO)
	}
	if r.failure.CompareAndSwap(nil, &err) {
		r.Logger.Error("replica stopped", "replica", Name(r.ID), "err", err)
		if r.Peers.Failed != nil {
			r.Peers.Failed()
		}
	}
}

// Closing reports whether the replica is closing or closed.
func (r *Replica) Closing() bool { return r.closing.Load() }

// SetClosing marks the replica as closing.
func (r *Replica) SetClosing() { r.closing.Store(true) }

// Stopped reports whether the replica has failed or is closing.
func (r *Replica) Stopped() bool { return r.Err() != nil || r.Closing() }

// ReplacingState reports whether a state transfer is replacing the store. During the transfer the
// replica keeps its log and its vote, but applies nothing.
func (r *Replica) ReplacingState() bool { return r.replacingState.Load() }

// SetReplacingState sets whether a state transfer is replacing the store.
func (r *Replica) SetReplacingState(replacing bool) { r.replacingState.Store(replacing) }

// Applied returns the last index that was applied to the store.
func (r *Replica) Applied() record.Index { return record.Index(r.applied.Load()) }

// SetApplied sets the applied index.
func (r *Replica) SetApplied(i record.Index) { r.applied.Store(uint64(i)) }

// Checkpointed returns the index of the last durable checkpoint.
func (r *Replica) Checkpointed() record.Index { return record.Index(r.checkpointed.Load()) }

// SetCheckpointed sets the index of the last durable checkpoint.
func (r *Replica) SetCheckpointed(i record.Index) { r.checkpointed.Store(uint64(i)) }

// RebuildRate returns the rate limit of the background rebuild, in bytes per second.
func (r *Replica) RebuildRate() int64 {
	if r.Peers.RebuildRate != nil {
		if rate := r.Peers.RebuildRate(); rate > 0 {
			return rate
		}
	}
	return r.Peers.FillRate
}

// Smooth reports whether the replica must avoid bursts of disk I/O, because they delay other tenants.
func (r *Replica) Smooth() bool { return r.Peers.Smooth != nil && r.Peers.Smooth() }

// Pace blocks until a rebuild or a scrub may transfer another n bytes, or ctx is canceled.
func (r *Replica) Pace(ctx context.Context, n int64) {
	if r.Peers.Pace != nil {
		r.Peers.Pace(ctx, n)
	}
}
