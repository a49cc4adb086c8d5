// Package consensus implements the replication protocol of a volume's replica group, without
// goroutines, clock or I/O. The etcd Raft library orders the log entries, and record.Acceptance
// decides which committed records are accepted: those that continue the sequence of the newest
// owner, the volume's only writer.
//
// The driver is the caller of Core, either package recordlog or a test. It feeds in messages, ticks
// and records, performs the writes, sends and applies that Ready returns, and reports when a write
// is durable.
//
// # Entries hold only record names
//
// A Raft entry contains only the name of a record. The driver stores the payloads and sends them
// alongside the Raft messages. Large payloads are therefore never copied by the Raft library, and a
// record needs only one journal frame, however often it is proposed.
//
// # The path of a record
//
//  1. The owner's Append adds the record's name to the stream, the queue of records that were
//     acknowledged to the application but are not yet accepted.
//  2. Ready proposes the new part of the stream: directly to Raft if this replica is the leader,
//     and otherwise in a Propose message to the leader.
//  3. The leader appends the records that continue its tail, the acceptance state at the end of its
//     log, and ignores the others. Its Ack reports the new tail. After a timeout or a change of
//     leader, the owner proposes again from the first unaccepted record.
//  4. Ready returns entries to write and messages to send. Wrote reports that a write is durable,
//     so that Raft can count it toward the quorum.
//  5. Ready returns the committed entries in order, each marked as accepted or not. Accepted
//     records leave the stream.
//
// A replica that has never had peers follows the same steps without the Raft library (see
// alone.go).
//
// # Persistence
//
// This package persists nothing; the driver's journal does. New takes the recovered state: the hard
// state, the entries after the checkpoint, and the acceptance state and membership at the
// checkpoint.
package consensus
