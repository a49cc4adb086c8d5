package recordlog

import (
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/recovery"
)

// Load starts Raft from the replica's journal history, and enqueues the committed entries for
// applying. Uncommitted entries go back into the Raft log, and the records that a crashed owner had
// acknowledged wait for Owner.Recover.
func (l *Log) Load(h *recovery.History, applier Applier) error {
	from := l.replica.Dir.Checkpoint()
	cfg, err := coreConfig(l.replica, from, h)
	if err != nil {
		return err
	}
	var log, acked []recovery.Entry
	if l.replica.IsWitness() {
		log, err = h.UnopenedLog(from)
	} else {
		log, acked, err = h.Log(from, record.Index(cfg.Hard.Commit), l.replica.Keys)
	}
	if err != nil {
		return err
	}
	if s := l.replica.Store(); s != nil {
		if err := s.Filler.Adopt(recovery.StoreEntries(slices.Concat(log, acked))); err != nil {
			return fmt.Errorf("replay: %w", err)
		}
		s.ExpectEntries(recovery.StoreEntries(log))
	}

	l.mu.Lock()
	defer l.unlock()
	for _, e := range log {
		cfg.Entries = append(cfg.Entries, l.loadEntry(e))
	}
	for _, e := range acked {
		l.Owner.recovered = append(l.Owner.recovered, recovered(e))
	}
	core, err := consensus.New(cfg)
	if err != nil {
		return err
	}
	l.core, l.applier, l.acceptance = core, applier, from.Acceptance
	l.beginAt(from.Index)
	l.placer.commitIsDurable(h.Hard.Commit)
	l.Membership.recorded.Store(!cfg.Alone)
	l.Membership.forcedTo, l.Retention.hardAt, l.Witness.floor = record.Index(cfg.Ignore), h.HardAt, from
	l.process()
	return l.replica.Err()
}

// beginAt records that a durable checkpoint includes everything up to index.
func (l *Log) beginAt(index record.Index) {
	l.installed, l.committed = index, max(l.committed, index)
	l.replica.SetApplied(index)
	l.replica.SetCheckpointed(index)
}

// loadEntry adds a recovered entry to the table, and returns it as a Raft entry.
func (l *Log) loadEntry(e recovery.Entry) pb.Entry {
	entry := pb.Entry{Index: uint64(e.Index), Term: e.Term}
	l.table.frames[e.Index] = e.LSN
	if e.Raft != nil {
		entry.Type, entry.Data = pb.EntryType(e.Raft.Type), e.Raft.Data
		return entry
	}
	entry.Data = consensus.Entry{Kind: e.Record.Kind, Name: e.Record.Name}.Encode()
	it := recovered(e)
	l.placer.numbered(&it)
	l.table.put(&it).Index = e.Index // a record can occur in the log twice; keep the later index
	return entry
}

// coreConfig assembles the Raft state from the checkpoint and the journal history.
func coreConfig(r *local.Replica, from store.Checkpoint, h *recovery.History) (consensus.Config, error) {
	state := r.Dir.GroupState()
	cfg := consensus.Config{ID: r.ID, Witness: r.IsWitness(), Logger: r.Logger,
		Index: uint64(from.Index), Term: state.Term, Acceptance: from.Acceptance,
		Members: &pb.ConfState{}, Hard: consensus.HardState(h.Hard)}
	for _, t := range state.Terms {
		cfg.Terms = append(cfg.Terms, consensus.TermStart{Index: t[0], Term: t[1]})
	}
	switch {
	case state.Members != nil:
		if err := cfg.Members.Unmarshal(state.Members); err != nil {
			return cfg, fmt.Errorf("%w: members in the superblock: %w", store.ErrCorrupt, err)
		}
	case from.Index > 0 || h.Last > 0 || slices.Equal(r.Peers.Founders, []uint64{r.ID}):
		cfg.Alone = !cfg.Witness // a replica that is alone has committed its whole log
		cfg.Members.Voters, cfg.Hard.Commit = []uint64{r.ID}, uint64(h.Last)
		cfg.Term, cfg.Hard.Term = consensus.AloneTerm, consensus.AloneTerm
	default:
		cfg.Members.Voters = r.Peers.Founders
	}
	// Every entry that the store has applied was committed.
	cfg.Hard.Commit = max(cfg.Hard.Commit, uint64(from.Index))
	if s := r.Store(); s != nil {
		cfg.Hard.Commit = max(cfg.Hard.Commit, uint64(s.Opened()))
	}
	if r.Peers.Force {
		r.Logger.Error("forcing this replica to be the only member after quorum loss; "+
			"writes that only other replicas had are lost", "replica", local.Name(r.ID))
		cfg.Alone, cfg.Members, cfg.Ignore = false, &pb.ConfState{Voters: []uint64{r.ID}}, uint64(h.Last)
	}
	return cfg, nil
}
