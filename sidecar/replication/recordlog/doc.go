// Package recordlog is one replica's log: what the owner wrote, and who has it.
//
// Its inputs are the owner's records, the frames of peers, ticks, and the results of the journal's syncs. It
// drives the protocol (package consensus), writes to the journal, sends to peers, and hands what is committed
// to an Applier. It never applies a record, and never holds its lock over a sync.
//
// # The path of a record
//
//  1. Owner.Append writes its payload frame to the journal, unsynced (writer.go). Large new content goes into
//     the arena instead (placer.go). The table keeps it in memory.
//  2. The disk's commit calls Log.Propose. The protocol gives the record an index; process sends it to the
//     peers (sender.go) and writes what binds it to that index. At a peer, Log.Receive does the same.
//  3. The disk syncs the journal, and calls Log.Synced. When a majority has done so, takeCommitted wakes who
//     is in Owner.Wait, and leaves the record to the Applier.
//  4. Log.Applied forgets it, unless a peer needs it. Retention lets its frames go after the next checkpoint.
//
// Beside that path, Membership takes the steps that package members decides, Room knows what the peers' disks
// may take, Restore has the log go on behind a peer's state, Rest lets an idle group's clock run slower, and
// Witness shortens a log that no store stands behind.
//
// # Locks
//
// Log.mu guards the Log and all of these parts: each step of the protocol may touch any of them. Exported
// methods take it; the others expect it, unless they say otherwise. The placer has locks of its own. The
// Applier, PeersConfig.Send and Disk.RequestCommit are called with Log.mu held.
package recordlog
