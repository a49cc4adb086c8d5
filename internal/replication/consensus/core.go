package consensus

import (
	"errors"
	"fmt"
	"log/slog"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
)

// Raft timeouts, in ticks. The driver chooses the duration of a tick.
const (
	HeartbeatTicks = 2
	ElectionTicks  = 10 // an election begins after 10 to 19 ticks without a leader; see also backoff.go
	resendTicks    = 10 // ticks without progress before the owner proposes its records again
)

// Config holds the state that a replica had when it last stopped.
type Config struct {
	ID         uint64      // ID of this replica
	Index      uint64      // index of the checkpoint; the log starts after it
	Term       uint64      // term of the entry at Index
	Terms      []TermStart // term history up to Index
	Acceptance record.Acceptance
	Members    *pb.ConfState // membership at Index
	Hard       HardState
	Entries    []pb.Entry // contiguous entries after the checkpoint
	// Ignore is the index up to which membership changes in the log are skipped, because the
	// membership was overridden after the loss of quorum.
	Ignore uint64
	// Witness delays this replica's campaigns, so that it leads only if no other voter is elected.
	Witness bool
	// Alone means that the group has only ever had this one member (see alone.go).
	Alone  bool
	Logger *slog.Logger
}

// HardState is the Raft state that must be durable before the replica responds to any message.
type HardState struct{ Term, Vote, Commit uint64 }

// Core is the Raft state machine of one replica.
type Core struct {
	id  uint64
	raw *raft.RawNode // nil while this replica is alone
	log memory

	acceptance record.Acceptance // acceptance state at the index delivered
	delivered  uint64            // last index that Ready has output as committed
	members    []membership      // memberships from the start of the log on, by ascending index
	history    []TermStart       // term history up to the start of the log
	restoring  []TermStart       // term history of the state that Raft is restoring
	leader     uint64
	term       uint64
	leads      bool

	hints     commitHints
	proposals proposals
	delayed   delayed
	probes    probes
	links     links
	bypass    bypass
	backoff   backoff

	stream    stream
	out       []Message
	output    Output    // result of the last Ready, kept for reuse
	responses []Message // result of the last Wrote, kept for reuse
	ignore    uint64
	persist   bool // a membership change was committed since the last HardState write
	ticks     uint64
	campaign  uint64 // tick at which to campaign; 0 if none is scheduled
	witness   bool
	alive     uint64 // tick of the last message from the leader
	failed    error
	logger    *slog.Logger

	presentUntil map[uint64]uint64 // for each peer, the tick until which it counts as available

	unwritten int // number of entries at the end of the log not yet in a Write; used only while alone
}

// New creates the Core of a replica. Unless the replica is alone, it starts as a follower.
func New(cfg Config) (*Core, error) {
	if cfg.Members == nil {
		cfg.Members = &pb.ConfState{}
	}
	c := &Core{id: cfg.ID, acceptance: cfg.Acceptance, delivered: cfg.Index, ignore: cfg.Ignore, witness: cfg.Witness, members: []membership{{cfg.Index, cfg.Members}},
		history: cfg.Terms, logger: cfg.Logger}
	c.delayed = delayed{held: map[uint64]*pb.Message{}, owners: map[uint64]uint64{}}
	c.hints.candidateLast, c.presentUntil = map[uint64]uint64{}, map[uint64]uint64{}
	c.links.peers, c.backoff.ticks = map[uint64]link{}, ElectionTicks
	c.log = memory{initial: cfg.Members, base: cfg.Index, term: cfg.Term, entries: cfg.Entries, snapshot: c.snapshot}
	hard := cfg.Hard
	hard.Commit = min(max(hard.Commit, cfg.Index), c.log.last())
	c.log.hard = pb.HardState{Term: hard.Term, Vote: hard.Vote, Commit: hard.Commit}
	if cfg.Alone {
		c.beAlone()
		return c, nil
	}
	return c, c.startRaft()
}

// startRaft starts the Raft library on the in-memory log.
func (c *Core) startRaft() error {
	raw, err := raft.NewRawNode(&raft.Config{
		ID: c.id, ElectionTick: ElectionTicks, HeartbeatTick: HeartbeatTicks, Storage: &c.log, Applied: c.delivered,
		AsyncStorageWrites: true, MaxSizePerMsg: 16 << 10, MaxCommittedSizePerReady: 1 << 20, MaxInflightMsgs: 64,
		CheckQuorum: true, PreVote: true, DisableProposalForwarding: true, StepDownOnRemoval: true, Logger: logger{c.logger},
	})
	if err != nil {
		return fmt.Errorf("raft: %w", err)
	}
	c.raw, c.term = raw, c.log.hard.Term
	return nil
}

// ErrLost means that the disk has lost entries that it had synced. A replica that has lost
// acknowledged entries must not vote, so it stops.
var ErrLost = errors.New("the disk has lost Raft log entries that were already synced")

// Step processes a message from a peer. Except for ErrLost, an error means that the message is
// stale or invalid and was ignored.
func (c *Core) Step(m Message) error {
	switch {
	case c.Alone():
		return errAlone
	case m.Raft != nil:
		if t := m.Raft.Type; t < 0 || raft.IsLocalMsg(t) || t == pb.MsgProp {
			return fmt.Errorf("a Raft message of type %s is not allowed from a peer", t)
		}
		c.hints.observe(c, m.Raft)
		c.links.observe(c, m.Raft)
		c.presentUntil[m.Raft.From] = c.ticks + presentTicks
		// The commit index in a heartbeat never exceeds the index that this replica has
		// acknowledged, so a higher value proves that entries were lost.
		if last := c.log.last(); m.Raft.Type == pb.MsgHeartbeat && m.Raft.Term >= c.term && m.Raft.Commit > last {
			c.failed = fmt.Errorf("%w: the log ends at index %d, but this replica has acknowledged index %d",
				ErrLost, last, m.Raft.Commit)
			return c.failed
		}
		if c.backoff.observe(c, m.Raft); m.Raft.From == c.leader {
			c.alive = c.ticks
		}
		if m.Raft.Type == pb.MsgAppResp {
			c.delayed.observeAck(c, m.Raft)
		}
		return c.raw.Step(c.trimCommitted(*m.Raft))
	case m.Propose != nil:
		c.delayed.owners[m.From] = c.ticks
		// Ready processes the proposal once the leader's whole log is known.
		c.proposals.waiting = append(c.proposals.waiting, m)
		return nil
	case m.Ack != nil:
		c.stream.acked(m.From, *m.Ack, c)
		return nil
	case m.LinkCheck != nil:
		c.links.step(c, m.From, *m.LinkCheck)
		return nil
	case m.Probe != nil:
		c.probes.step(c, m.From, *m.Probe)
		return nil
	}
	return errors.New("empty message from a peer")
}

// Write is Raft state that the driver must make durable. Writes must be stored in the order in
// which Ready returns them.
type Write struct {
	Entries   []pb.Entry
	Hard      *HardState // nil if unchanged
	Restored  bool       // the log restarts at Start; stored entries after Start are invalid
	Start     uint64
	responses []pb.Message
	// Urgent is true if a response or a commit depends on this write becoming durable.
	Urgent bool
}

// Committed is an entry that the group has committed and that is durable on this replica.
type Committed struct {
	Index, Term uint64
	Record      bool // false for Raft's internal entries
	Kind        record.Kind
	Name        record.Name
	Accepted    bool
}

// Output is the work that Ready hands to the driver.
type Output struct {
	Writes    []Write
	Messages  []Message // may be sent before the writes are durable
	Committed []Committed
}

// Ready returns the pending work. The driver must process all of it, and must append the writes to
// the journal in order. The next call of Ready reuses the slices.
func (c *Core) Ready() (Output, error) {
	if c.failed != nil {
		return Output{}, c.failed
	}
	out := &c.output
	out.reset()
	// Queued messages go first, because a follower rejects an append that overtakes an earlier one.
	c.drainOutbox(out)
	if c.Alone() {
		return *out, c.readyAlone(out)
	}
	for {
		for c.busy() && c.failed == nil {
			c.handleReady(out)
		}
		if c.failed != nil {
			return *out, c.failed
		}
		c.proposals.processWaiting(c)
		c.flush()
		if !c.busy() {
			break
		}
	}
	if c.persist {
		h := c.Hard()
		out.Writes = append(out.Writes, Write{Hard: &h, Urgent: true})
		c.persist = false
	}
	c.drainOutbox(out)
	return *out, nil
}

// drainOutbox moves queued messages into out.
func (c *Core) drainOutbox(out *Output) {
	out.Messages = append(out.Messages, c.out...)
	clear(c.out)
	c.out = c.out[:0]
}

// reset empties o for reuse, and drops its references to the previous output.
func (o *Output) reset() {
	clear(o.Writes)
	clear(o.Messages)
	o.Writes, o.Messages, o.Committed = o.Writes[:0], o.Messages[:0], o.Committed[:0]
}

func (c *Core) handleReady(out *Output) {
	rd := c.raw.Ready()
	if rd.SoftState != nil {
		c.leader, c.leads = rd.SoftState.Lead, rd.SoftState.RaftState == raft.StateLeader
		if c.leader != 0 {
			c.backoff.follow(c)
		}
		c.stream.next = 0 // propose all unaccepted records to the new leader
		c.proposals.proposer = 0
		clear(c.delayed.held)
		c.delayed.fastest, c.delayed.maxAcked = 0, 0
	}
	for i := range rd.Messages {
		m := &rd.Messages[i] // safe to retain: Raft no longer uses the message
		switch m.To {
		case raft.LocalAppendThread:
			c.write(m, out)
		case raft.LocalApplyThread:
			c.commit(m, out)
		default:
			c.backoff.annotate(m)
			if c.hints.annotate(c, m); !c.delayed.hold(c, m, out) {
				out.Messages = append(out.Messages, Message{To: m.To, From: c.id, Raft: m})
			}
		}
	}
}

func (c *Core) write(m *pb.Message, out *Output) {
	w := Write{Entries: m.Entries, responses: m.Responses, Urgent: len(m.Responses) > 0}
	if m.Term != 0 {
		h := HardState{m.Term, m.Vote, m.Commit}
		if h.Term != c.log.hard.Term || h.Vote != c.log.hard.Vote || len(w.Entries) > 0 {
			w.Hard = &h
		}
		c.term = h.Term
		c.log.hard = pb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
	}
	if s := m.Snapshot; s != nil && !raft.IsEmptySnap(*s) {
		at := s.Metadata
		c.log.restore(at.Index, at.Term)
		c.history, c.restoring = c.restoring, nil
		c.members = []membership{{at.Index, &s.Metadata.ConfState}}
		c.delivered = at.Index
		w.Restored, w.Start = true, at.Index
	}
	if err := c.log.append(w.Entries); err != nil {
		c.failed = err
		return
	}
	out.Writes = append(out.Writes, w)
}

// Wrote reports that a write is durable, and returns the responses that may now be sent. The next
// call of Wrote reuses the slice.
func (c *Core) Wrote(w Write) []Message {
	if c.Alone() {
		c.wroteAlone(w)
		return nil
	}
	clear(c.responses)
	send := c.responses[:0]
	for i := range w.responses {
		m := &w.responses[i]
		if m.To == c.id {
			_ = c.raw.Step(*m) // a response that Raft rejects is stale and can be ignored
		} else {
			c.hints.annotate(c, m)
			send = append(send, Message{To: m.To, From: c.id, Raft: m})
		}
	}
	c.responses = send
	return send
}

func (c *Core) commit(m *pb.Message, out *Output) {
	if !c.commitAll(m.Entries, out) {
		return
	}
	for _, r := range m.Responses {
		_ = c.raw.Step(r)
	}
}

// commitAll adds entries to out as committed. It returns false if an entry cannot be decoded.
func (c *Core) commitAll(entries []pb.Entry, out *Output) bool {
	for i := range entries {
		e := &entries[i]
		done := Committed{Index: e.Index, Term: e.Term}
		if err := c.commitOne(e, &done); err != nil {
			c.failed = fmt.Errorf("commit log entry %d: %w", e.Index, err)
			return false
		}
		c.delivered = done.Index
		out.Committed = append(out.Committed, done)
	}
	c.stream.review(c.acceptance)
	return true
}

func (c *Core) commitOne(e *pb.Entry, done *Committed) error {
	switch e.Type {
	case pb.EntryConfChange, pb.EntryConfChangeV2:
		if e.Index <= c.ignore {
			return nil
		}
		if c.Alone() {
			return errors.New("the log contains a membership change, but the checkpoint records no other members")
		}
		change, err := confChange(e)
		if err != nil {
			return err
		}
		// After a restart, a replica uses the last membership that it knows to be committed. If the
		// remaining members forgot that this change was committed, they could wait for votes from
		// members that have since been lost, or from a voter that believes it is still a learner.
		// The commit index is therefore made durable after every membership change.
		c.persist = true
		c.members = append(c.members, membership{e.Index, c.raw.ApplyConfChange(change)})
		return nil
	}
	if len(e.Data) == 0 {
		return nil // the empty entry of a new leader, or of Confirm
	}
	kind, name, err := DecodeName(e.Data)
	if err != nil {
		return err
	}
	done.Record, done.Kind, done.Name = true, kind, name
	done.Accepted = c.acceptance.Step(kind, name)
	if done.Accepted && c.stream.pop(name) {
		c.stream.moved = c.ticks
	}
	return nil
}
