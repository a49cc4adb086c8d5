package recordlog

import (
	"maps"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/internal/replication/local"
)

// laggingFactor times PeersConfig.LogBytes is kept in memory for peers that are available but lag.
const laggingFactor = 4

// recordOverhead is about the memory of a small record besides its bytes.
const recordOverhead = 768

// table holds the records of the in-memory log, and the local owner's records that are not in the
// log yet. A record is removed once it is applied and no available peer needs it. Unapplied records
// in the table pin their journal segments. The table has a reference to the Buffer of each record.
type table struct {
	records map[record.Name]*Item
	frames  map[record.Index]journal.LSN // journal position of each unapplied index
	bytes   int64                        // size of the records in memory
	total   int64                        // size of all records, including those a witness has only on disk
	extra   int64                        // their memory beyond bytes: the structs, and the decrypted copy of the metadata
	// limit is the size at which a replica that cannot write or apply records stops receiving more.
	// It exceeds the amount that an owner may have unaccepted.
	limit int64
}

func newTable() table {
	return table{records: map[record.Name]*Item{}, frames: map[record.Index]journal.LSN{},
		limit: laggingFactor * local.DefaultLogBytes}
}

// put adds a record and returns it. If the table already has an unapplied record with that name, it
// returns the existing one instead.
func (t *table) put(it *Item) *Item {
	if old := t.records[it.Record.Name]; old != nil {
		if !old.applied {
			return old
		}
		t.drop(old)
	}
	t.records[it.Record.Name] = it
	it.retain()
	t.bytes += it.memory()
	t.total += it.Size()
	if !it.unopened {
		it.extra = len(it.sealed) + recordOverhead
		t.extra += int64(it.extra)
	}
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
	t.extra -= int64(it.extra)
	delete(t.records, it.Record.Name)
	it.release()
}

// leaveToJournal drops the in-memory bytes of a record that a witness has written to the journal.
func (t *table) leaveToJournal(it *Item) {
	if it.unopened {
		t.bytes -= it.memory()
		it.sealed = nil
	}
}

// current returns the table's current version of a committed item, or nil if the table has no
// unapplied record with that name and index.
func (t *table) current(it *Item) *Item {
	if it.Record == nil {
		return nil
	}
	if now := t.records[it.Record.Name]; now != nil && !now.applied && now.Index == it.Index {
		return now
	}
	return nil
}

// markApplied records that a committed item no longer needs the journal after the next checkpoint.
func (t *table) markApplied(it *Item) {
	delete(t.frames, it.Index)
	if it.Record == nil {
		return
	}
	if have := t.records[it.Record.Name]; have != nil && have.Index <= it.Index {
		have.applied = true
	}
}

// named returns the record that a Raft entry refers to, or nil if the table does not have it.
func (t *table) named(e *pb.Entry) *Item {
	if _, n, err := consensus.DecodeName(e.Data); err == nil {
		return t.records[n]
	}
	return nil
}

// dropApplied drops the applied records of entries, unless they occur in the log again after base.
func (t *table) dropApplied(entries []pb.Entry, base record.Index) {
	for i := range entries {
		if it := t.named(&entries[i]); it != nil && it.applied && it.Index <= base {
			t.drop(it)
		}
	}
}

// dropFrames records that the indexes up to upTo no longer need the journal.
func (t *table) dropFrames(upTo record.Index) {
	maps.DeleteFunc(t.frames, func(i record.Index, _ journal.LSN) bool { return i <= upTo })
}

// sweep drops the records that are neither in the log nor waiting to be proposed by the local
// owner. Such a record arrived in a message that Raft rejected, came from a fenced owner, lost its
// index to another entry, or is included in a transferred state. The sender retransmits any that
// are still needed. Without the sweep, these records would pin memory and the journal forever.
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

// neededFrom returns the first journal position that the unapplied entries after an index need, or
// end if that is lower.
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
