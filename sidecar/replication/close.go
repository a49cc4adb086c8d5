package replication

import (
	"context"
	"errors"
	"time"
)

// Close applies what is accepted, makes a checkpoint, and closes the store. Where the disk is full it leaves
// that to the next start.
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

// leaveTime bounds how long a replica that stops tries to leave nothing behind: what it has answered is in
// its journal.
const closeTimeout = 2 * time.Second

// leave settles what this owner has answered, as far as the others are there, and hands leadership on.
func (g *Group) prepareClose(ctx context.Context) error {
	if g.log.Alone() {
		return g.log.Owner.Settle(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	_ = g.log.Owner.Settle(ctx) // the next owner here proposes again what is not accepted
	g.log.Membership.Resign(ctx)
	return nil
}
