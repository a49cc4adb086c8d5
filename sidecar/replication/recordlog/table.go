package recordlog

import (
	"maps"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/sidecar/replication/consensus"
	"github.com/remora-storage/remora/sidecar/replication/journal"
	"github.com/remora-storage/remora/sidecar/replication/local"
)

// laggingFactor times PeersConfig.LogBytes is kept for peers that are there and lag.
const laggingFactor = 4

// table has the records that the log in memory names, and those of the owner here that are not in the log
// yet. A record leaves it when it is applied and no peer that is there needs it any more. What it holds keeps
// the journal from giving back its segment.
type table struct {
	records map[record.Name]*Item
	frames  map[record.Index]journal.LSN // where the journal has an index that is not applied
	bytes   int64                        // of records, in memory
	total   int64                        // of records, also those that a witness has left to the journal
	// limit of bytes is as much as a replica takes that cannot write or apply them: more than an owner may
	// have unaccepted.
	limit int64
}

func newTable() table {
	return table{records: map[record.Name]*Item{}, frames: map[record.Index]journal.LSN{},
		limit: laggingFactor * local.DefaultLogBytes}
}

// put keeps a record, and returns the one that the table has.
func (t *table) put(it *Item) *Item {
	if old := t.records[it.Record.Name]; old != nil {
		if !old.applied {
			return old
		}
		t.drop(old)
	}
	t.records[it.Record.Name] = it
	t.bytes += it.memory()
	t.total += it.Size()
	return it
}

func (t *table) putAll(items []Item) {
	for i := range items {
		t.put(&items[i])
	}
}

func (t *table) drop(it *Item) {
	t.bytes -= it.memory()
	t.total -= it.Size()
	delete(t.records, it.Record.Name)
}

// leaveToJournal lets go of the bytes of a record that a witness has written.
func (t *table) leaveToJournal(it *Item) {
	if it.unopened {
		t.bytes -= it.memory()
		it.sealed = nil
	}
}

// current is a committed item as the table has it now; nil if the table has the record for another index.
func (t *table) current(it *Item) *Item {
	if it.Record == nil {
		return nil
	}
	if now := t.records[it.Record.Name]; now != nil && !now.applied && now.Index == it.Index {
		return now
	}
	return nil
}

// markApplied notes that the journal is not needed for a committed item after the next checkpoint.
func (t *table) markApplied(it *Item) {
	delete(t.frames, it.Index)
	if it.Record == nil {
		return
	}
	if have := t.records[it.Record.Name]; have != nil && have.Index <= it.Index {
		have.applied = true
	}
}

// named is the record of an entry; nil if it has none here.
func (t *table) named(e *pb.Entry) *Item {
	if _, n, err := consensus.DecodeName(e.Data); err == nil {
		return t.records[n]
	}
	return nil
}

// dropApplied drops the records of entries, unless they are in the log again behind base.
func (t *table) dropApplied(entries []pb.Entry, base record.Index) {
	for i := range entries {
		if it := t.named(&entries[i]); it != nil && it.applied && it.Index <= base {
			t.drop(it)
		}
	}
}

// dropFrames notes that the journal is not needed for the indexes up to one.
func (t *table) dropFrames(upTo record.Index) {
	maps.DeleteFunc(t.frames, func(i record.Index, _ journal.LSN) bool { return i <= upTo })
}

// sweep drops records that are not in the log, and not this owner's to propose: they came with a message that
// Raft did not take, or with one of an owner that is fenced, or their index was given to others, or the state
// of a peer has brought what they change. Who wants them in the log sends them again. Otherwise they would
// stay for ever, and the journal, too.
func (t *table) sweep(log []pb.Entry, backlog []consensus.Write) {
	needed := map[*Item]bool{}
	for _, w := range append([]consensus.Write{{Entries: log}}, backlog...) {
		for i := range w.Entries {
			needed[t.named(&w.Entries[i])] = true
		}
	}
	for _, it := range t.records {
		if !needed[it] && !it.own {
			t.drop(it)
		}
	}
}

// neededFrom is from where on the journal is needed for what is behind an index and not applied; end if
// nothing before that is.
func (t *table) neededFrom(after record.Index, end journal.LSN) journal.LSN {
	for i, lsn := range t.frames {
		if i > after {
			end = min(end, lsn)
		}
	}
	for _, it := range t.records {
		if it.lsn != 0 && !it.applied && it.isAfter(after) {
			end = min(end, it.lsn)
		}
	}
	return end
}
