// Package ship puts the log of a volume into its bucket, so that any moment can be restored, and the loss of
// all nodes costs seconds. It runs beside the owner.
//
//  1. Take is told of the records that the store has applied, and queues them. It never waits: when the
//     queue is full, records are dropped until it is empty.
//  2. Cut ends a segment: the records since the last one, opened, compressed and sealed again.
//  3. Send puts segments one after the other, under names that the catalogue has reserved. Segments between
//     which no record is missing are a chain. One begins with each owner, and behind dropped records.
//  4. A chain needs a base: an automatic snapshot at one of its records. Rebase looks for one, and pins it.
//     Until then there is a gap. A chain that has grown long gets another base, so that a restore has little
//     to replay, and old segments can go with the base before them.
//
// What must always hold: a base and its segments are a prefix of the volume's history. Nothing about shipping
// is kept at the volume, and a process can die between any two requests.
package ship
