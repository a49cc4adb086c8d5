package catchup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/members"
	"github.com/remora-storage/remora/internal/replication/wire"
	"github.com/remora-storage/remora/telemetry"
)

// Installer catches up a replica whose log does not overlap the leader's, or whose metadata is
// corrupt. Unless the leader (see log.go) or a witness has retained the missing entries, it
// performs a state transfer from the leader:
//
//  1. The entries that the local log shares with the leader's are applied, so that their content,
//     which other replicas may be missing, stays on this replica.
//  2. The superblock is durably marked as Installing before the store changes. The checkpoint and
//     the journal after it are kept, so this replica's votes and acknowledged entries survive.
//  3. store.Install imports the leader's metadata at one index, P. Local content that is still
//     current at P is kept; all other content is missing until it is rebuilt.
//  4. If the local log does not match the leader's at P, the local entries after P are discarded.
//  5. The superblock records P as the checkpoint, and the store is reopened. Entries after P that
//     were committed in the meantime are applied.
//
// After a crash before step 5, the replica finds the Installing mark and resumes at step 3.
type Installer struct {
	Config
	Filler *Filler

	// fallbackLogged keeps the retries of one state transfer from logging the fallback again.
	fallbackLogged bool
}

// InstallPause is the delay between two attempts to catch up.
const InstallPause = 200 * time.Millisecond

// These errors mean that an attempt came too early. They are transient and are not logged.
var (
	errNoLeader       = errors.New("the replica group has no leader that can provide a state transfer")
	errUnapplied      = errors.New("the replica must apply its committed log entries before a state transfer")
	errCountsAsFilled = errors.New("the Volume object still lists this learner as fully rebuilt")
)

// Run catches the replica up whenever it needs to, until the context is done.
func (in *Installer) Run(ctx context.Context) {
	for {
		var unfinished <-chan time.Time
		if in.Replica.ReplacingState() {
			unfinished = time.After(InstallPause)
		}
		select {
		case <-ctx.Done():
			return
		case <-in.Log.Restore.Requests():
		case <-unfinished:
		}
		for err := in.Attempt(ctx); err != nil; err = in.Attempt(ctx) {
			if errors.Is(err, errNoSpace) {
				in.postpone(ctx)
				break
			}
			early := errors.Is(err, errNoLeader) || errors.Is(err, errUnapplied) ||
				errors.Is(err, errCountsAsFilled)
			if ctx.Err() == nil && !early {
				in.Replica.Logger.Warn("replica failed to catch up with the leader, retrying", "err", err)
			}
			if !backoff.Sleep(ctx, InstallPause) {
				return
			}
		}
		in.Filler.wake()
	}
}

// Attempt makes one attempt to catch the replica up with the leader.
func (in *Installer) Attempt(ctx context.Context) error {
	err := in.catchUp(ctx)
	if err == nil {
		in.Log.Restore.SetCopying(false)
	}
	return err
}

func (in *Installer) catchUp(ctx context.Context) error {
	r, leader := in.Replica, in.Log.Status().Leader
	switch {
	case r.Stopped():
		return nil
	case leader == r.ID && !r.ReplacingState() && !r.IsWitness():
		// The request is stale: a replica that was elected with an intact store has all committed
		// entries.
		return nil
	case leader == r.ID:
		in.Log.Membership.StepDown()
		return errNoLeader
	case leader == 0:
		return errNoLeader
	}
	if !r.IsWitness() && !r.Wanted().IsWitness(leader) {
		if done, err := in.replayRetained(ctx, leader); done || err != nil {
			return err
		}
	}
	if err := in.checkSpace(ctx, leader); err != nil {
		return err
	}
	switch {
	case r.IsWitness():
		return in.adoptPosition(ctx, leader)
	case r.Wanted().IsWitness(leader): // a witness soon transfers leadership to a full replica
		return in.adoptFounders(ctx, leader)
	case !in.Log.Room.Status().Low && in.replayWitnessLog(ctx, leader):
		return nil
	}
	// A learner that is listed as filled may be promoted at any time, which would be unsafe while
	// it is missing content. Report the replica as incomplete, and wait until the Volume object
	// reflects that.
	self := r.Wanted().Find(r.ID)
	in.Log.Restore.SetCopying(true)
	if self != nil && self.Role == members.Learner && self.Filled {
		return errCountsAsFilled
	}
	span := in.Replica.StartSpan("rebuild.state_transfer")
	err := in.transferState(ctx, leader)
	if telemetry.End(span, err); err != nil {
		return err
	}
	// Fetch the retained log now. Otherwise the records written during the transfer would wait for
	// the leader's next MsgSnap.
	in.Log.Restore.SetCopying(false)
	in.Filler.wake()
	status := in.Log.Status()
	// If this fails, the leader's next MsgSnap triggers a retry.
	_, _, _ = in.fetchRetained(ctx, leader, status.Commit, status.Last)
	return nil
}

// transferState fetches and installs the leader's state.
func (in *Installer) transferState(ctx context.Context, leader uint64) error {
	start := time.Now()
	r, err := in.Replica.Peers.Fetch(ctx, leader, in.stateRequest())
	if err != nil {
		return fmt.Errorf("request state transfer from replica %016x: %w", leader, err)
	}
	defer r.Close()
	response := &countingReader{r: r}
	state, err := wire.ReadStateHeader(response)
	if err != nil {
		return err
	}
	rows, err := store.ReadSnapshot(response)
	if err != nil {
		return err
	}
	state.Index, state.Acceptance = uint64(rows.Position().Index), rows.Position().Acceptance
	if err := in.checkMember(leader, state); err != nil {
		return err
	}
	if state.Index == 0 {
		return in.bootstrap(state)
	}
	replaced, err := in.replaceState(rows, state)
	if replaced && err == nil {
		select {
		// Drop any request that arrived during the transfer. The leader repeats it if it still
		// applies.
		case <-in.Log.Restore.Requests():
		default:
		}
		in.fallbackLogged = false
		in.Replica.Logger.Info("state transfer complete",
			"from", local.Name(leader), "index", state.Index, "bytes", response.bytes, "took", time.Since(start))
	}
	return err
}

// stateRequest returns the request for a state transfer. It names the last change in the local
// store, so that the leader can list the blocks that have not changed since.
func (in *Installer) stateRequest() []byte {
	s := in.Replica.Store()
	if s == nil || s.Stopped() || in.Replica.Stalled() { // Position would wait for a stalled store
		return wire.Request(wire.BulkState)
	}
	applied := s.Position().Acceptance
	return wire.Request(wire.BulkState, uint64(applied.Epoch), uint64(applied.Last))
}

func (in *Installer) checkMember(leader uint64, state consensus.State) error {
	if members.In(state.Members, in.Replica.ID) {
		return nil
	}
	return fmt.Errorf("leader %016x does not list this replica as a member at index %d", leader, state.Index)
}

// bootstrap adopts the initial membership from a state at index 0.
func (in *Installer) bootstrap(state consensus.State) error {
	defer in.Apply.Pause()()
	return in.Log.Restore.Bootstrap(state.Members)
}

// countingReader counts the bytes read from r.
type countingReader struct {
	r     io.Reader
	bytes int64
}

func (c *countingReader) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.bytes += int64(n)
	return n, err
}
