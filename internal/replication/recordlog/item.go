package recordlog

import (
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/internal/replication/recovery"
	"github.com/remora-storage/remora/internal/replication/wire"
	"github.com/remora-storage/remora/internal/sharedbuf"
	"github.com/remora-storage/remora/telemetry"
)

// Item is a log entry, or a record that has no log index yet. Record is nil for Raft's internal
// entries.
type Item struct {
	store.Entry
	lsn     journal.LSN // start of the payload frame; 0 if it is not written yet
	sealed  []byte      // see wire.Payload; a witness drops it once the journal has it
	size    int         // encoded size of the whole record
	extra   int         // memory beyond size, as counted by the table
	own     bool        // appended by the local owner and not yet accepted
	applied bool
	// unopened means that a witness stores the record encrypted, so Record has only the kind and
	// name.
	unopened bool

	span  telemetry.SpanRef // span of the request that created the record
	since int64             // time of the append to the journal, from telemetry.Now
}

// Size returns the encoded size of the record, in bytes.
func (it *Item) Size() int64 { return int64(it.size) }

// Work estimates the time and memory that applying the item takes, in units of one small record. The
// size does not show that: 20 KiB can free 512 chunks.
func (it *Item) Work() int {
	if it.Record == nil {
		return 1
	}
	return 1 + len(it.Record.Ops) + len(it.Record.Muts)/4 + len(it.sealed)>>10
}

// memory returns how many bytes of the record are held in memory.
func (it *Item) memory() int64 {
	if it.unopened {
		return int64(len(it.sealed))
	}
	return it.Size()
}

// retain adds a reference to the memory of the item's record, and release drops one.
func (it *Item) retain() {
	if it.Record != nil {
		it.Record.Buffer.Retain()
	}
}

func (it *Item) release() {
	if it.Record != nil {
		it.Record.Buffer.Release()
	}
}

// isAfter reports whether the item's index is greater than index or is not assigned yet.
func (it *Item) isAfter(index record.Index) bool { return it.Index == 0 || it.Index > index }

// isPlaced reports whether the content of an operation is in the arena instead of in the payload
// frame.
func (it *Item) isPlaced(op int) bool {
	return slices.ContainsFunc(it.Placed, func(p store.Placement) bool { return p.Op == op })
}

// lacksContent reports whether any placed content is not in memory, which is the case for a record
// that was recovered from the journal.
func (it *Item) lacksContent() bool {
	return slices.ContainsFunc(it.Placed, func(p store.Placement) bool {
		return it.Record.Ops[p.Op].Data == nil
	})
}

// received converts the payloads of a peer's frame to items. frame holds the frame's memory.
func received(payloads []wire.Payload, frame *sharedbuf.Buffer, unopened bool) []Item {
	items := make([]Item, len(payloads))
	for i, p := range payloads {
		p.Record.Buffer = frame
		items[i] = Item{Record: p.Record, sealed: p.Sealed, unopened: unopened,
			size: len(p.Sealed) + p.Record.DataBytes()}
	}
	return items
}

// recovered converts a record that was read from the journal to an item.
func recovered(e recovery.Entry) Item {
	it := Item{Entry: e.Entry, lsn: e.LSN, sealed: e.Sealed, size: e.Unopened, unopened: e.Unopened > 0}
	if !it.unopened {
		it.size = e.Record.EncodedSize()
	}
	return it
}
