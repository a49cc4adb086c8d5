package replication

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/replication/apply"
	"github.com/remora-storage/remora/sidecar/replication/catchup"
	"github.com/remora-storage/remora/sidecar/replication/consensus"
	"github.com/remora-storage/remora/sidecar/replication/local"
	"github.com/remora-storage/remora/sidecar/replication/recordlog"
	"github.com/remora-storage/remora/sidecar/replication/recovery"
	"github.com/remora-storage/remora/telemetry"
)

// Group is a volume's log and this node's replica of it.
type Group struct {
	key  recovery.Key
	disk *Disk

	replica   *local.Replica
	log       *recordlog.Log
	apply     *apply.Loop
	installer *catchup.Installer
	filler    *catchup.Filler
	verifier  *catchup.Verifier
	server    *catchup.Server

	ctx     context.Context // of its goroutines
	stop    context.CancelFunc
	running sync.WaitGroup
	ticks   int                       // used by who ticks
	warned  atomic.Pointer[time.Time] // when the log said last that a disk is full

	progress    progressMeter
	trimming    atomic.Bool  // trimRetained is at work
	untilSample atomic.Int64 // bytes that peers may send before the disk is sampled again
}

// For the owner: cachefs.Log and cachefs.Source.

// Recover proposes again what an earlier owner process here had answered, and returns how many records that
// were.
func (g *Group) Recover(ctx context.Context) (int, error) { return g.log.Owner.Recover(ctx) }

// LostAnswers is how many records were answered here and can never be accepted.
func (g *Group) LostAnswers() int { return g.log.Owner.LostAnswers() }

// BeginEpoch appends the Owner record that opens an epoch, and returns when it is applied.
func (g *Group) BeginEpoch(ctx context.Context, owner *record.Record) error {
	return g.log.Owner.BeginEpoch(ctx, owner)
}

// Admit waits while too much is unaccepted or unapplied, or the journal too long for a disk that is nearly
// full. The caller holds no lock.
func (g *Group) Admit() error {
	g.shortenJournal()
	return g.log.Owner.Admit()
}

// Append writes the next record to the journal, unsynced.
func (g *Group) Append(r *record.Record, span telemetry.SpanRef) error {
	return g.log.Owner.Append(r, span)
}

// Wait returns when every record of this owner up to seq is accepted, with the group commit that did it.
func (g *Group) Wait(_ context.Context, seq record.Seq) (telemetry.SpanRef, error) {
	return g.log.Owner.Wait(seq)
}

// OnApplied names who is told which records the store has.
func (g *Group) OnApplied(applied func([]*record.Record)) { g.apply.OnApplied(applied) }

// Fetch brings content that is absent, or bad, from a peer.
func (g *Group) Fetch(ctx context.Context, ino meta.Ino, chunk uint64, first, n uint32) error {
	return g.filler.Fetch(ctx, ino, chunk, first, n)
}

// For the transport.

// Receive takes a frame of a peer of the group. The body belongs to the group.
func (g *Group) Receive(kind uint8, from uint64, body []byte) error {
	g.countReceived(len(body))
	unsynced, err := g.log.Receive(kind, from, body)
	if unsynced {
		g.disk.RequestCommit(true)
	}
	return err
}

// Deliver is Receive for who calls Disk.Commit when no more frames are there to be delivered: one sync serves
// all of them, in the goroutine that brought them. What takes long to be synced is left to the background:
// the goroutine has the next frame to read.
func (g *Group) Deliver(kind uint8, from uint64, body []byte) error {
	g.countReceived(len(body))
	unsynced, err := g.log.Receive(kind, from, body)
	switch {
	case unsynced && g.log.IsLarge(len(body)):
		g.disk.RequestCommit(true)
	case unsynced && !g.disk.commitOwed.Swap(true):
		g.disk.RequestCommit(false) // whatever becomes of the caller
	}
	return err
}

// Bulk answers a request of a peer.
func (g *Group) Bulk(ctx context.Context, request []byte, w io.Writer) error {
	return g.server.Serve(ctx, request, w)
}

// Gone says that the process that served a peer has ended, or that its connection was closed.
func (g *Group) Gone(peer uint64) { g.log.Step(func(core *consensus.Core) { core.Gone(peer) }) }

// For who reads the store.

// Store is the replica's state; nil while it is being replaced.
func (g *Group) Store() *store.Store { return g.replica.Store() }

// Hold keeps the store from being closed or replaced until release is called. The context ends when either
// waits for that.
func (g *Group) Hold(ctx context.Context) (held context.Context, release func(), err error) {
	return g.replica.Hold(ctx)
}

// Still calls work while the store stands still: it has everything that was committed here before the call,
// and nothing is applied to it until work returns. Programs do not wait meanwhile; what they write is in the
// journal and the overlay.
func (g *Group) Still(ctx context.Context, work func(*store.Store) error) error {
	return g.apply.Still(ctx, work)
}

// Verify compares the digests of all members; with scrub, each also reads and heals its content.
func (g *Group) Verify(ctx context.Context, scrub bool) (catchup.Verdict, error) {
	return g.verifier.Verify(ctx, scrub)
}

// For who keeps the Volume object true.

// Wake says that the object has changed: a group that rests looks at it soon.
func (g *Group) Wake() { g.log.Rest.Wake() }

// Status is where the log is.
type Status struct {
	recordlog.Position
	Space          recordlog.SpaceStatus
	Err            error // why the replica has stopped
	ReplacingState bool  // by a peer's
	Replaced       bool  // it was, or is being, since the replica was opened
	Group          *consensus.Status
	Witness        *recordlog.WitnessStatus // of a witness
}

// Status returns where the log is.
func (g *Group) Status() Status {
	r := g.replica
	return Status{Replaced: r.Replaced(), ReplacingState: r.ReplacingState(), Position: g.log.Position(),
		Err: r.Err(), Group: new(g.log.Status()), Witness: g.log.Witness.Status(), Space: g.log.Room.Status()}
}

// FillStatus is how far this replica is with content that it did not have.
func (g *Group) FillStatus() catchup.FillStatus { return g.filler.Status() }

// Filled tells whether this replica has everything, so that it may become a voter.
func (g *Group) Filled() bool { return g.filler.Filled() }

// Unfilled tells whether this replica lacks content, or is about to: the object must not call it filled.
func (g *Group) Unfilled() bool {
	return !g.log.Alone() && !g.replica.IsWitness() && g.log.Restore.Incomplete()
}

// WentAlone tells that a replica that was opened with PeersConfig.Force needs that no more.
func (g *Group) WentAlone() bool { return g.log.Membership.WentAlone() }
