// Package ship uploads a volume's log to its bucket, so that any point in time can be restored and
// losing all nodes loses only seconds of writes. It runs in the process of the volume's owner.
//
//  1. Take queues the records that the store has applied. It never blocks: when the queue is full,
//     records are dropped until the queue has drained.
//  2. Cut ends a segment, which contains the records since the previous segment, decrypted,
//     compressed and encrypted again.
//  3. Send uploads segments in order, under names reserved in the catalog. A chain is a sequence of
//     segments with no missing records. A new chain starts with each owner and after dropped
//     records.
//  4. A chain needs a base: an automatic snapshot taken at one of its records. Rebase finds and
//     pins a base. Until then the log has a gap. A long chain gets a new base, so that restores
//     replay little and old segments can be deleted with the previous base.
//
// The key invariant is that a base and its segments form a prefix of the volume's history. The
// volume stores no shipping state, and the process may crash between any two requests.
package ship
