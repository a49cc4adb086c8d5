package replication

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/membudget"
	"github.com/remora-storage/remora/internal/replication/apply"
	"github.com/remora-storage/remora/internal/replication/catchup"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/recordlog"
	"github.com/remora-storage/remora/internal/replication/recovery"
	"github.com/remora-storage/remora/internal/sharedbuf"
	"github.com/remora-storage/remora/telemetry"
)

// Group is this node's replica of a volume, together with its view of the volume's replicated log.
type Group struct {
	key    recovery.Key
	disk   *Disk
	memory *membudget.Account // of the log

	replica   *local.Replica
	log       *recordlog.Log
	apply     *apply.Loop
	installer *catchup.Installer
	filler    *catchup.Filler
	verifier  *catchup.Verifier
	server    *catchup.Server

	ctx     context.Context // canceled to stop the group's goroutines
	stop    context.CancelFunc
	running sync.WaitGroup
	convert chan struct{}             // wakes runConversion
	ticks   int                       // used only by the goroutine that calls tick
	warned  atomic.Pointer[time.Time] // time of the last full-disk warning

	progress    progressMeter
	inSync      syncTracker
	trimming    atomic.Bool  // trimRetained is running
	filling     atomic.Bool  // the filler has been started
	untilSample atomic.Int64 // bytes that peers may send before the disk is sampled again
}

// The following methods serve the owner. They implement cachefs.Log and cachefs.Source.

// Recover proposes again the records that an earlier owner process on this node acknowledged to the
// application but left unaccepted. It returns the number of these records.
func (g *Group) Recover(ctx context.Context) (int, error) { return g.log.Owner.Recover(ctx) }

// LostAnswers returns the number of records that were acknowledged to the application on this node
// but can never be accepted.
func (g *Group) LostAnswers() int { return g.log.Owner.LostAnswers() }

// BeginEpoch appends the Owner record that opens an epoch, and returns when it is applied.
func (g *Group) BeginEpoch(ctx context.Context, owner *record.Record) error {
	return g.log.Owner.BeginEpoch(ctx, owner)
}

// Admit blocks while too much data is unaccepted or unapplied, or while the journal is too long for
// a nearly full disk. The caller must hold no lock.
func (g *Group) Admit() error {
	g.shortenJournal()
	return g.log.Owner.Admit()
}

// BeginWrite blocks while a large write would delay commits too much, and reports whether it blocked.
func (g *Group) BeginWrite(bytes int) (waited bool) {
	return !g.disk.cfg.Manual && g.log.Owner.BeginWrite(bytes)
}

// EndWrite completes a call of BeginWrite.
func (g *Group) EndWrite(bytes int) {
	if !g.disk.cfg.Manual {
		g.log.Owner.EndWrite(bytes)
	}
}

// Append writes the next record to the journal, without syncing it.
func (g *Group) Append(r *record.Record, span telemetry.SpanRef) error {
	return g.log.Owner.Append(r, span)
}

var _ cachefs.PublishingLog = (*Group)(nil)

// AppendAndPublish implements cachefs.PublishingLog.
func (g *Group) AppendAndPublish(r *record.Record, span telemetry.SpanRef, publish func(queue func())) error {
	return g.log.Owner.AppendAndPublish(r, span, publish)
}

// Wait blocks until all records of this owner up to seq are accepted. It returns the span of the
// latest group commit.
func (g *Group) Wait(_ context.Context, seq record.Seq) (telemetry.SpanRef, error) {
	return g.log.Owner.Wait(seq)
}

// AwaitApplied blocks until the store has all records of this owner up to seq.
func (g *Group) AwaitApplied(ctx context.Context, seq record.Seq) error {
	if g.disk.cfg.Manual {
		return nil
	}
	return g.log.Owner.AwaitApplied(ctx, seq)
}

// Confirm returns nil once a quorum has shown that this owner is current; see recordlog.Owner.Confirm.
func (g *Group) Confirm(ctx context.Context) error { return g.log.Owner.Confirm(ctx) }

// Fail stops the replica, because its disk has failed.
func (g *Group) Fail(err error) { _ = g.log.Fail(err) } // returns err

// AwaitsRepair reports whether the replica has stopped with corrupt metadata, which a state transfer replaces
// when it is next opened. A request that has just failed can then succeed with the next owner.
func (g *Group) AwaitsRepair() bool {
	if s := g.Store(); s != nil && s.Stopped() {
		_ = g.apply.AwaitNewCheckpoint(g.ctx) // fails with the store's error, which marks the replica
	}
	return errors.Is(g.replica.Err(), local.ErrReplace)
}

// Rescue has the other replicas accept the owner's remaining records after its replica has failed. It returns
// nil once they have all of them.
func (g *Group) Rescue(ctx context.Context) error { return g.verifier.Rescue(ctx) }

// OnApplied registers a callback that receives each batch of records after the store has applied
// it.
func (g *Group) OnApplied(applied func([]*record.Record)) { g.apply.OnApplied(applied) }

// Fetch retrieves missing or corrupt content from a peer or from the tier.
func (g *Group) Fetch(ctx context.Context, ino meta.Ino, chunk uint64, first, n uint32) error {
	return g.filler.Fetch(ctx, ino, chunk, first, n)
}

// Peers returns the other members that store content.
func (g *Group) Peers() []uint64 { return g.filler.Peers() }

// ReadPeer reads stored blocks from a peer; see catchup.Filler.ReadPeer.
func (g *Group) ReadPeer(ctx context.Context, peer uint64, at store.Extent, dst []byte) (found bool, _ error) {
	return g.filler.ReadPeer(ctx, peer, at, dst)
}

// The following methods serve the transport.

// Receive processes a copy of a frame from a peer.
func (g *Group) Receive(kind uint8, from uint64, frame []byte) error {
	body, buffer := sharedbuf.Get(len(frame))
	defer buffer.Release()
	g.countReceived(copy(body, frame))
	unsynced, err := g.log.Receive(kind, from, body, buffer)
	if unsynced {
		g.disk.RequestCommit(true)
	}
	return err
}

// Deliver is like Receive, but the caller must call Disk.Commit once it has no more frames to
// deliver. One sync in the calling goroutine then covers all delivered frames. Large frames are
// synced in the background instead, so that the caller can read the next frame.
// The group retains buffer, which holds body, or takes ownership of body if buffer is nil.
func (g *Group) Deliver(kind uint8, from uint64, body []byte, buffer *sharedbuf.Buffer) error {
	g.countReceived(len(body))
	unsynced, err := g.log.Receive(kind, from, body, buffer)
	switch {
	case unsynced && g.log.IsLarge(len(body)):
		g.disk.RequestCommit(true)
	case unsynced && !g.disk.commitOwed.Swap(true):
		g.disk.RequestCommit(false) // fallback in case the caller never calls Commit
	}
	return err
}

// Bulk serves a bulk request from a peer, and writes the response to w.
func (g *Group) Bulk(ctx context.Context, request []byte, w io.Writer) error {
	return g.server.Serve(ctx, request, w)
}

// Gone reports that a peer's process has exited or that its connection was closed.
func (g *Group) Gone(peer uint64) { g.log.Step(func(core *consensus.Core) { core.Gone(peer) }) }

// ClaimLeadership requests the leadership for this replica, because writers cannot reach the leader.
func (g *Group) ClaimLeadership() { g.log.Step((*consensus.Core).Claim) }

// Liveness returns whether the owner's writes complete, and which links and disks hold them up.
func (g *Group) Liveness() recordlog.Liveness { return g.log.Liveness() }

// The following methods serve readers of the store.

// Store returns the replica's store. It returns nil for a witness and during a state transfer.
func (g *Group) Store() *store.Store { return g.replica.Store() }

// Hold prevents the store from being closed or replaced until release is called. The returned
// context is canceled as soon as a close or a state transfer is waiting for the release.
func (g *Group) Hold(ctx context.Context) (held context.Context, release func(), err error) {
	return g.replica.Hold(ctx)
}

// Still calls work while applying is paused. The store contains everything that this replica had
// committed before the call, and no record is applied until work returns. Applications can keep
// writing meanwhile; their writes stay in the journal and the overlay.
func (g *Group) Still(ctx context.Context, work func(*store.Store) error) error {
	return g.apply.Still(ctx, work)
}

// Verify compares the digests of all members. If scrub is set, each member also reads all of its
// content and repairs any corruption.
func (g *Group) Verify(ctx context.Context, scrub bool) (catchup.Verdict, error) {
	return g.verifier.Verify(ctx, scrub)
}

// AwaitCommitted returns once this replica has committed everything that the group had committed
// before the call. It needs a quorum.
func (g *Group) AwaitCommitted(ctx context.Context) error { return g.verifier.AwaitCommitted(ctx) }

// The following methods serve the code that reconciles the Volume object.

// Wake reports that the Volume object has changed, so that a quiesced group soon rereads it.
func (g *Group) Wake() { g.log.Rest.Wake() }

// Status describes the log position and the health of a replica.
type Status struct {
	recordlog.Position
	Space          recordlog.SpaceStatus
	Err            error // why the replica has stopped; nil while it runs
	ReplacingState bool  // a state transfer is in progress
	Replaced       bool  // a state transfer has begun since the replica was opened
	Group          *consensus.Status
	Witness        *recordlog.WitnessStatus // nil unless the replica is a witness
}

// Status returns the replica's current status.
func (g *Group) Status() Status {
	r := g.replica
	return Status{Replaced: r.Replaced(), ReplacingState: r.ReplacingState(), Position: g.log.Position(),
		Err: r.Err(), Group: new(g.log.Status()), Witness: g.log.Witness.Status(), Space: g.log.Room.Status()}
}

// FillStatus returns the progress of the replica's rebuild.
func (g *Group) FillStatus() catchup.FillStatus { return g.filler.Status() }

// Filled reports whether this replica is fully rebuilt or covered, so that it may become a voter.
func (g *Group) Filled() bool { return g.filler.Filled() }

// Unfilled reports whether this replica is missing content or is about to begin a state transfer.
// In either case the Volume object must not list it as filled.
func (g *Group) Unfilled() bool {
	return !g.log.Alone() && !g.replica.IsWitness() && g.log.Restore.Incomplete()
}

// WentAlone reports whether a replica that was opened with PeersConfig.Force has durably become the
// only member, so that Force is no longer needed.
func (g *Group) WentAlone() bool { return g.log.Membership.WentAlone() }
