package recordlog

import (
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/replication/journal"
	"github.com/remora-storage/remora/sidecar/replication/recovery"
	"github.com/remora-storage/remora/sidecar/replication/wire"
	"github.com/remora-storage/remora/telemetry"
)

// Item is an entry of the log, or a record that is to become one. Record is nil for an entry of Raft's own.
type Item struct {
	store.Entry
	lsn     journal.LSN // where its payload frame starts; 0: it has none yet
	sealed  []byte      // see wire.Payload; a witness lets go of it when the journal has it
	size    int         // of the whole record, encoded
	own     bool        // appended here, and not accepted yet
	applied bool
	// unopened: it is a witness', and Record has only kind and name.
	unopened bool

	span  telemetry.SpanRef // of the request that made it
	since int64             // when it was in the journal, by telemetry.Now
}

// Size is the record's, in bytes.
func (it *Item) Size() int64 { return int64(it.size) }

// memory is how much of that is in memory.
func (it *Item) memory() int64 {
	if it.unopened {
		return int64(len(it.sealed))
	}
	return it.Size()
}

// isBehind tells whether the item comes after an index, or has none yet.
func (it *Item) isAfter(index record.Index) bool { return it.Index == 0 || it.Index > index }

// isPlaced tells whether the content of an operation is in the arena, and not in the frame.
func (it *Item) isPlaced(op int) bool {
	return slices.ContainsFunc(it.Placed, func(p store.Placement) bool { return p.Op == op })
}

// lacksContent tells whether some of that content is not in memory: the record was read from the journal.
func (it *Item) lacksContent() bool {
	return slices.ContainsFunc(it.Placed, func(p store.Placement) bool {
		return it.Record.Ops[p.Op].Data == nil
	})
}

// received are the items of a peer's frame.
func received(payloads []wire.Payload, unopened bool) []Item {
	items := make([]Item, len(payloads))
	for i, p := range payloads {
		items[i] = Item{Entry: store.Entry{Record: p.Record}, sealed: p.Sealed, unopened: unopened,
			size: len(p.Sealed) + p.Record.DataBytes()}
	}
	return items
}

// recovered is the item of a record that the journal had.
func recovered(e recovery.Entry) Item {
	it := Item{Entry: e.Entry, lsn: e.LSN, sealed: e.Sealed, size: e.Unopened, unopened: e.Unopened > 0}
	if !it.unopened {
		it.size = e.Record.EncodedSize()
	}
	return it
}
