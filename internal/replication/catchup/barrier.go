package catchup

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/replication/wire"
)

const (
	barrierPoll    = 20 * time.Millisecond
	barrierTimeout = 2 * time.Second // for one round of requests
)

// AwaitCommitted returns once this replica has committed every record that the group had committed
// before the call. It lets a follower take a snapshot that contains all synced writes.
//
// A committed record is in the log of at least one member of every quorum, so the highest last index
// of any quorum is a sufficient goal. That index may never be committed, so each round may lower the
// goal.
func (v *Verifier) AwaitCommitted(ctx context.Context) error {
	for goal := uint64(math.MaxUint64); ; {
		last, err := v.lastOfQuorum(ctx)
		if err == nil {
			goal = min(goal, last)
		}
		if uint64(v.Log.Position().Committed) >= goal {
			return nil
		}
		if !backoff.Sleep(ctx, barrierPoll) {
			return fmt.Errorf("cannot confirm with a quorum that the replica is current: %w", errors.Join(ctx.Err(), err))
		}
	}
}

// lastOfQuorum returns the highest last log index among the first quorum of voters to respond.
func (v *Verifier) lastOfQuorum(ctx context.Context) (last uint64, failures error) {
	raft := v.Log.Status()
	if raft.Joint || len(raft.Voters) == 0 {
		return 0, errors.New("the membership is changing")
	}
	type response struct {
		last uint64
		err  error
	}
	var requests sync.WaitGroup
	defer requests.Wait()
	ctx, cancel := context.WithTimeout(ctx, barrierTimeout)
	defer cancel()
	responses := make(chan response, len(raft.Voters))
	for _, id := range raft.Voters {
		requests.Go(func() {
			last, err := v.lastOf(ctx, id)
			responses <- response{last, err}
		})
	}
	needed := len(raft.Voters)/2 + 1
	for range raft.Voters {
		if r := <-responses; r.err != nil {
			failures = errors.Join(failures, r.err)
		} else if last, needed = max(last, r.last), needed-1; needed == 0 {
			return last, nil
		}
	}
	return 0, failures
}

func (v *Verifier) lastOf(ctx context.Context, member uint64) (uint64, error) {
	if member == v.Replica.ID {
		return v.Log.Status().Last, nil
	}
	b, err := v.bulkRequest(ctx, member, wire.Request(wire.BulkLastIndex), 0, 8)
	if err != nil {
		return 0, err
	} else if len(b) != 8 {
		return 0, fmt.Errorf("%w: invalid last index of %d bytes", wire.ErrMessage, len(b))
	}
	return binary.LittleEndian.Uint64(b), nil
}
