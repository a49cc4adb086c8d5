package local

import (
	"context"
	"errors"

	"github.com/remora-storage/remora/cachefs/store"
)

// StoreConfig is how the store is opened, at the checkpoint that the superblock has.
func (r *Replica) StoreConfig() store.Config {
	c := r.StoreOptions
	c.FS, c.Dir, c.Keys, c.Logger = r.FS, r.Dir.Path(), r.Keys, r.Logger
	c.Checkpoint, c.Replaceable = r.Dir.Checkpoint(), r.Dir.GroupState().Members != nil
	return c
}

// OpenStore opens the store, or finds that it is being replaced, or must be.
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
		// Nothing of a damaged store is open, so it is replaced without a new process.
		if err = r.MarkIfDamaged(err); !errors.Is(err, ErrReplace) {
			return err
		}
	}
	r.SetReplacingState(true)
	r.replaced.Store(true)
	return r.loadSalts()
}

// Store is the replica's state; nil of a witness, and while it is being replaced.
func (r *Replica) Store() *store.Store { return r.store.Load() }

// SetStore takes a store that is open.
func (r *Replica) SetStore(s *store.Store) { r.store.Store(s) }

// DropStore closes the store, when nobody holds it any more, so that a peer's can be installed.
func (r *Replica) DropStore() {
	r.EndHolds()
	if s := r.store.Swap(nil); s != nil {
		if err := s.Close(); err != nil {
			r.Logger.Warn("cannot close the old store before a state transfer", "err", err)
		}
	}
	r.replaced.Store(true)
}

// Replaced tells whether the state was, or is being, replaced since the replica was opened.
func (r *Replica) Replaced() bool { return r.replaced.Load() }

// Stalled tells whether the store waits for space on the disk.
func (r *Replica) Stalled() bool {
	s := r.Store()
	return s != nil && s.Stalled()
}

// ReleaseStore ends that wait, with an error.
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

// Hold keeps the store from being closed or replaced until release is called. The context ends when either
// waits for that. ErrUnavailable if it is too late.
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

// EndHolds waits until nobody holds the store. The replica is closing or replacing its state, so no more
// come.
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
