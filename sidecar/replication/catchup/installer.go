package catchup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/replication/consensus"
	"github.com/remora-storage/remora/sidecar/replication/local"
	"github.com/remora-storage/remora/sidecar/replication/members"
	"github.com/remora-storage/remora/sidecar/replication/wire"
)

// Installer catches up a replica whose log does not meet the leader's, or whose metadata is damaged. Unless the
// leader (log.go) or a witness has retained the log that it lacks, the leader's state replaces its own:
//
//  1. What our log shares with the leader's is applied: what others lack of it stays here.
//  2. The superblock says that the store is being replaced (Installing), durably, before anything of it
//     changes. The checkpoint stays, and so does the journal behind it: what this replica has voted for and
//     acknowledged survives.
//  3. store.Install takes in the metadata at one index, P. Content that is the same there stays; the rest is
//     absent until it is filled.
//  4. Where our log does not have P as the leader has it, what is behind P in it is voided.
//  5. The superblock gets P as its checkpoint, and the store is opened again. Entries behind P that were
//     committed meanwhile are applied.
//
// A crash before 5 finds Installing and begins again at 3.
type Installer struct {
	Config
	Filler *Filler
}

// InstallPause is between two attempts.
const InstallPause = 200 * time.Millisecond

// Why an attempt comes too early; that passes by itself.
var (
	errNoLeader       = errors.New("the replica group has no leader that can provide a state transfer")
	errUnapplied      = errors.New("the replica must apply its committed log entries before a state transfer")
	errCountsAsFilled = errors.New("the Volume object still lists this learner as fully rebuilt")
)

// Run catches the replica up whenever there is a reason, until the context ends.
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
			if !sleep(ctx, InstallPause) {
				return
			}
		}
		in.Filler.wake()
	}
}

// Attempt tries once to bring the replica to where the leader is.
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
		return nil // who was elected with a state has what it was told that it lacks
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
	case r.Wanted().IsWitness(leader): // it hands on soon
		return in.adoptFounders(ctx, leader)
	case !in.Log.Room.Status().Low && in.replayWitnessLog(ctx, leader):
		return nil
	}
	// A learner that counts as filled may be made a voter any time, which it must not be without its content.
	// First the object is changed, by whoever sees that it is Incomplete.
	self := r.Wanted().Find(r.ID)
	in.Log.Restore.SetCopying(true)
	if self != nil && self.Role == members.Learner && self.Filled {
		return errCountsAsFilled
	}
	if err := in.transferState(ctx, leader); err != nil {
		return err
	}
	// Without this, what was written during the transfer would wait for the leader's next reminder.
	in.Log.Restore.SetCopying(false)
	in.Filler.wake()
	status := in.Log.Status()
	_, _, _ = in.fetchRetained(ctx, leader, status.Commit, status.Last) // the reminder covers a failure
	return nil
}

// copyState fetches and installs the leader's state.
func (in *Installer) transferState(ctx context.Context, leader uint64) error {
	start := time.Now()
	r, err := in.Replica.Peers.Fetch(ctx, leader, wire.Request(wire.BulkState))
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
		case <-in.Log.Restore.Requests(): // a reminder from meanwhile; the leader repeats one that still holds
		default:
		}
		in.Replica.Logger.Info("state transfer complete: caught up with the group by a copy of its state",
			"from", local.Name(leader), "index", state.Index, "bytes", response.bytes, "took", time.Since(start))
	}
	return err
}

func (in *Installer) checkMember(leader uint64, state consensus.State) error {
	if members.In(state.Members, in.Replica.ID) {
		return nil
	}
	return fmt.Errorf("leader %016x does not list this replica as a member at index %d", leader, state.Index)
}

// found takes over who the founders are, from a state at the beginning of the log.
func (in *Installer) bootstrap(state consensus.State) error {
	defer in.Apply.Pause()()
	return in.Log.Restore.Bootstrap(state.Members)
}

// counted is a reader that knows how much came.
type countingReader struct {
	r     io.Reader
	bytes int64
}

func (c *countingReader) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.bytes += int64(n)
	return n, err
}
