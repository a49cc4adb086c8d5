package replication

import (
	"context"
	"errors"
	"time"
)

// Close applies the accepted records, takes a checkpoint and closes the store. If the disk is full,
// it leaves the remaining work to the next start.
func (g *Group) Close(ctx context.Context) error {
	r := g.replica
	defer context.AfterFunc(ctx, r.ReleaseStore)()
	err := g.prepareClose(ctx)
	if err != nil {
		r.ReleaseStore()
	}
	g.log.Close()
	g.stop()
	r.EndHolds()
	g.running.Wait()
	g.log.Retained.Close()
	if err == nil && r.Err() == nil && !r.ReplacingState() && !r.IsWitness() {
		err = g.apply.Checkpoint()
	}
	g.disk.detach(g)
	return errors.Join(err, r.CloseStore(), r.Dir.Close())
}

// closeTimeout limits how long a closing replica waits for its peers. Timing out is safe, because
// every write that the replica acknowledged is in its journal.
const closeTimeout = 2 * time.Second

// prepareClose waits for the owner's outstanding records to be applied, and transfers leadership to
// a peer. A replica with peers waits at most closeTimeout.
func (g *Group) prepareClose(ctx context.Context) error {
	if g.log.Alone() {
		return g.log.Owner.Settle(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	// On failure, the next owner on this node proposes the unaccepted records again.
	_ = g.log.Owner.Settle(ctx)
	g.log.Membership.Resign(ctx)
	return nil
}
