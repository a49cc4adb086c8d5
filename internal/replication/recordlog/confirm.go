package recordlog

import (
	"context"
	"errors"
)

// ErrNotLeader means that Confirm needs the owner's replica to be the Raft leader.
var ErrNotLeader = errors.New("the owner's replica is not the leader")

// Confirm returns nil once a quorum has shown that this owner had not been replaced when the call
// began. It writes nothing.
func (o *Owner) Confirm(ctx context.Context) error {
	l := o.log
	l.mu.Lock()
	l.Rest.wake()
	round := l.core.RequestProbe()
	l.process()
	l.unlock()

	defer context.AfterFunc(ctx, l.Wake)()
	l.mu.Lock()
	defer l.mu.Unlock()
	for {
		switch confirmed, possible := l.core.Probed(round, o.name.Epoch); {
		case o.err() != nil:
			return o.err()
		case l.replica.Closing():
			return ErrClosed
		case confirmed:
			return nil
		case !possible:
			return ErrNotLeader
		case ctx.Err() != nil:
			return ctx.Err()
		}
		l.changed.Wait()
	}
}
