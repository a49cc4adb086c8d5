package recordlog

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/journal"
)

// putRecord puts a record of 100 bytes into a table.
func putRecord(t *table, seq record.Seq, lsn journal.LSN) *Item {
	r := &record.Record{Kind: record.Change, Name: record.Name{Epoch: 1, Seq: seq}}
	return t.put(&Item{Record: r, lsn: lsn, size: 100})
}

func entryOf(it *Item) []pb.Entry {
	return []pb.Entry{{Data: consensus.Entry{Kind: it.Record.Kind, Name: it.Record.Name}.Encode()}}
}

// An unneeded record must not pin memory and the journal forever: the table is bounded, and a
// replica with a full table drops new records.
func TestSweep(t *testing.T) {
	tab := new(newTable())
	inLog, own, unwritten := putRecord(tab, 1, 7), putRecord(tab, 2, 7), putRecord(tab, 3, 7)
	own.own = true
	putRecord(tab, 8, 5).Index = 1 // index 1 now belongs to another record
	putRecord(tab, 9, 5).applied = true
	require.EqualValues(t, 5, tab.neededFrom(0, 99))

	tab.sweep(entryOf(inLog), []consensus.Write{{Entries: entryOf(unwritten)}})
	require.ElementsMatch(t, []*Item{inLog, own, unwritten}, slices.Collect(maps.Values(tab.records)))
	require.EqualValues(t, 300, tab.bytes)
	require.EqualValues(t, 7, tab.neededFrom(0, 99))
}

// A record that was proposed again occurs in the log twice, and is needed until the second
// occurrence is applied.
func TestRecordInTheLogTwice(t *testing.T) {
	tab := new(newTable())
	it := putRecord(tab, 1, 7)
	it.Index = 5
	tab.markApplied(&Item{Index: 3, Record: it.Record})
	tab.dropApplied(entryOf(it), 3)
	require.EqualValues(t, 7, tab.neededFrom(0, 99))

	tab.markApplied(it)
	require.EqualValues(t, 99, tab.neededFrom(0, 99))
	tab.dropApplied(entryOf(it), 5)
	require.Zero(t, tab.bytes)
}
