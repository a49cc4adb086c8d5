package catchup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/replication/recordlog"
	"github.com/remora-storage/remora/internal/replication/wire"
)

const (
	rescuePoll    = 100 * time.Millisecond
	rescueTimeout = time.Second // for the request to one peer
)

// Rescue returns nil once the other replicas have accepted every record of an owner whose own replica has
// failed. A peer's commit index proves that, whereas the acknowledgment of a proposal would not.
func (v *Verifier) Rescue(ctx context.Context) error {
	last, err := v.Log.Owner.LastRecord()
	if err != nil {
		return err
	}
	for accepted := v.Log.Position().Acceptance; !accepted.Includes(last); {
		v.Log.Owner.ProposeAfter(accepted, v.peers())
		if !backoff.Sleep(ctx, rescuePoll) {
			return fmt.Errorf("the other replicas have accepted only %d of %d records: %w", accepted.Last, last.Seq, errors.Join(ctx.Err(), err))
		}
		for _, peer := range v.peers() {
			var theirs record.Acceptance
			if theirs, err = v.acceptanceOf(ctx, peer); theirs.Epoch > last.Epoch {
				return recordlog.ErrFenced
			} else if theirs.Epoch == last.Epoch && theirs.Last > accepted.Last {
				accepted = theirs
			}
		}
	}
	return nil
}

func (v *Verifier) acceptanceOf(ctx context.Context, peer uint64) (record.Acceptance, error) {
	ctx, cancel := context.WithTimeout(ctx, rescueTimeout)
	defer cancel()
	b, err := v.bulkRequest(ctx, peer, wire.Request(wire.BulkAccepted), record.AcceptanceSize, record.AcceptanceSize)
	if err != nil {
		return record.Acceptance{}, err
	}
	return record.DecodeAcceptance(b)
}
