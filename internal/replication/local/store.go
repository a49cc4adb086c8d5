package local

import (
	"context"
	"errors"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/store"
)

// StoreConfig returns the configuration for opening the store at the superblock's checkpoint.
func (r *Replica) StoreConfig() store.Config {
	c := r.StoreOptions
	c.FS, c.Dir, c.Keys, c.Logger = r.FS, r.Dir.Path(), r.Keys, r.Logger
	var conf pb.ConfState
	members := r.Dir.GroupState().Members
	c.Checkpoint, c.Replaceable = r.Dir.Checkpoint(), members != nil && conf.Unmarshal(members) == nil && !r.IsOnlyMember(&conf)
	return c
}

// IsOnlyMember reports whether a membership has no peer that could repair this replica. Corruption must then
// not stop the store, so that the other data stays readable.
func (r *Replica) IsOnlyMember(conf *pb.ConfState) bool {
	return len(conf.Voters) == 1 && conf.Voters[0] == r.ID && len(conf.Learners)+len(conf.VotersOutgoing) == 0
}

// OpenStore opens the store. If a state transfer was interrupted, or the store is corrupt and can
// be replaced, it instead prepares the replica for a state transfer.
func (r *Replica) OpenStore() error {
	if r.IsWitness() {
		return nil
	}
	if !r.Dir.GroupState().Installing {
		s, err := store.Open(r.StoreConfig())
		if err == nil {
			r.SetStore(s)
			return nil
		}
		// The corrupt store was never opened, so it can be replaced without restarting the process.
		if err = r.MarkIfDamaged(err); !errors.Is(err, ErrReplace) {
			return err
		}
	}
	r.SetReplacingState(true)
	r.replaced.Store(true)
	return r.loadSalts()
}

// Store returns the replica's store. It returns nil for a witness and during a state transfer.
func (r *Replica) Store() *store.Store { return r.store.Load() }

// SetStore sets the replica's store, which must be open.
func (r *Replica) SetStore(s *store.Store) { r.store.Store(s) }

// SetCovered records that every absent block of s is in a snapshot that the replica has pinned.
func (r *Replica) SetCovered(s *store.Store) { r.covered.Store(s) }

// HasContent reports whether the replica can read all content without its peers.
func (r *Replica) HasContent() bool {
	s := r.Store()
	return s != nil && (s.Filler.Complete() || r.covered.Load() == s)
}

// DropStore waits for all holds to be released and closes the store, so that a transferred state
// can be installed.
func (r *Replica) DropStore() {
	r.EndHolds()
	r.covered.Store(nil)
	if s := r.store.Swap(nil); s != nil {
		if err := s.Close(); err != nil {
			r.Logger.Warn("cannot close the old store before a state transfer", "err", err)
		}
	}
	r.replaced.Store(true)
}

// Replaced reports whether a state transfer has begun since the replica was opened.
func (r *Replica) Replaced() bool { return r.replaced.Load() }

// Stalled reports whether the store is blocked waiting for disk space.
func (r *Replica) Stalled() bool {
	s := r.Store()
	return s != nil && s.Stalled()
}

// ReleaseStore makes a store that is waiting for disk space fail instead.
func (r *Replica) ReleaseStore() {
	if s := r.Store(); s != nil {
		s.Release()
	}
}

// CloseStore closes the store, if there is one.
func (r *Replica) CloseStore() error {
	if s := r.Store(); s != nil {
		return s.Close()
	}
	return nil
}

// Hold prevents the store from being closed or replaced until the returned function is called. The
// returned context is canceled as soon as a close or a state transfer is waiting for that call.
// Hold returns ErrUnavailable if the replica has stopped or its state is being replaced.
func (r *Replica) Hold(ctx context.Context) (context.Context, func(), error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ReplacingState() || r.Stopped() {
		return nil, nil, ErrUnavailable
	}
	held, cancel := context.WithCancel(ctx)
	r.holds[held] = cancel
	release := func() {
		cancel()
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.holds, held)
		r.released.Broadcast()
	}
	return held, release, nil
}

// EndHolds cancels all holds on the store and waits for their release. The replica must be closing
// or replacing its state, so that no new holds are granted.
func (r *Replica) EndHolds() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, cancel := range r.holds {
		cancel()
	}
	for len(r.holds) > 0 {
		r.released.Wait()
	}
}
