package catchup

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// adoptPosition restarts this witness's log at the leader's commit index.
func (in *Installer) adoptPosition(ctx context.Context, leader uint64) error {
	state, err := in.fetchPosition(ctx, leader)
	if err == nil {
		err = in.checkMember(leader, state)
	}
	if err != nil {
		return err
	}
	if state.Index == 0 {
		return in.bootstrap(state)
	}
	defer in.Apply.Pause()()
	if err := in.Log.Witness.BeginAt(state); err != nil {
		return in.Log.Fail(err)
	}
	in.Replica.Logger.Info("witness restarted its log at the leader's index",
		"from", local.Name(leader), "index", state.Index)
	return nil
}

func (in *Installer) fetchPosition(ctx context.Context, peer uint64) (consensus.State, error) {
	r, err := in.Replica.Peers.Fetch(ctx, peer, wire.Request(wire.BulkPosition))
	if err != nil {
		return consensus.State{}, fmt.Errorf("fetch the log position of replica %016x: %w", peer, err)
	}
	defer r.Close()
	return wire.ReadPosition(r)
}

// adoptFounders bootstraps an empty founder with the initial membership from a witness. The
// witness's log reaches back to index 0 and supplies everything else. If the other full replica is
// lost, the witness is the only source.
func (in *Installer) adoptFounders(ctx context.Context, witness uint64) error {
	if len(in.Log.Status().Voters) > 0 {
		return errNoLeader
	}
	state, err := in.fetchPosition(ctx, witness)
	if err != nil || state.Index != 0 {
		return errNoLeader
	}
	return in.bootstrap(state)
}

// replayWitnessLog fetches the missing entries from a witness, and reports whether it received any.
// This is safer than a state transfer: during a transfer this replica has no state, so losing the
// leader's disk at that time would lose the volume.
func (in *Installer) replayWitnessLog(ctx context.Context, leader uint64) bool {
	var at uint64
	in.Log.Inspect(func(core *consensus.Core) {
		if len(core.Members().Voters) > 0 {
			at, _ = core.Delivered()
		}
	})
	if at == 0 || in.Replica.ReplacingState() {
		return false
	}
	for _, m := range in.Replica.Wanted() {
		if !m.Witness || m.ID == leader {
			continue
		}
		n, err := in.fetchLog(ctx, m.ID, at)
		if err != nil {
			in.Replica.Logger.Warn("cannot catch up from the witness's log", "err", err, "entries", n)
		}
		if n > 0 {
			in.Replica.Logger.Info("caught up from the witness's log",
				"from", local.Name(m.ID), "index", at, "entries", n)
			return true
		}
	}
	return false
}

// fetchLog appends a witness's log after an index, and returns the number of new entries.
func (in *Installer) fetchLog(ctx context.Context, witness, after uint64) (n int, err error) {
	r, err := in.Replica.Peers.Fetch(ctx, witness, wire.Request(wire.BulkLog, after, in.Replica.ID))
	if err != nil {
		return 0, err
	}
	defer r.Close()
	for {
		body, err := wire.ReadLogMessage(r)
		if errors.Is(err, io.EOF) {
			return n, nil
		}
		if err != nil {
			return n, err
		}
		appended, err := in.Log.Restore.AppendFromWitness(ctx, witness, body)
		if n += appended; err != nil {
			return n, err
		}
	}
}
