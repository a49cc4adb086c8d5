// Package recordlog implements the log of one replica: it appends the owner's records, replicates
// them and tracks which are committed.
//
// Its inputs are the owner's records, frames from peers, ticks and the results of journal syncs. It
// drives Raft (package consensus), writes to the journal, sends to peers, and passes committed
// records to an Applier. It never applies a record itself, and never holds its lock during a sync.
//
// # Terms
//
// In the journal, a payload frame holds a record, and a binding frame assigns log indexes to
// records. Placed content is large new content that is written directly to the arena, so that the
// payload frame only refers to it. The table holds the records of the in-memory log. Package
// replication defines the remaining terms.
//
// # The path of a record
//
//  1. Owner.Append writes the payload frame to the journal, without syncing (writer.go). Large new
//     content is placed in the arena (placer.go). The table keeps the record in memory.
//  2. The disk's group commit calls Log.Propose. Raft assigns an index, and process sends the
//     record to the peers (sender.go) and writes its binding frame. On a follower, Log.Receive
//     writes both frames.
//  3. The disk syncs the journal and calls Log.Synced. Once a quorum has synced the record,
//     takeCommitted wakes the callers of Owner.Wait and passes the record to the Applier.
//  4. Log.Applied drops the record from memory, unless a peer needs it. Retention releases its
//     journal frames after the next checkpoint.
//
// The other components are:
//
//   - Membership executes the steps that package members plans.
//   - Room tracks the free space of the group's disks.
//   - Restore continues the log after a state transfer.
//   - Retained keeps compacted entries on disk for lagging followers.
//   - Throttle slows the owner down for lagging followers.
//   - Rest quiesces an idle group by slowing its clock.
//   - Witness truncates the log of a replica that has no store.
//
// # Locks
//
// Log.mu guards the Log and all of its components, because any Raft step may touch any of them.
// Exported methods acquire it, and unexported methods expect the caller to hold it, unless their
// comments state otherwise. The placer has its own locks. The Applier, PeersConfig.Send and
// Disk.RequestCommit are called with Log.mu held.
package recordlog
