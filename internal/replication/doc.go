// Package replication implements the replicated log of the volumes in one disk directory.
//
// The replicas of a volume form one replica group (a Raft group), even if there is only one
// replica. Disk runs the group commit for all replicas in a directory, which share one journal.
// Group connects the components of one replica, owns their goroutines, and implements cachefs.Log.
//
// # Terms
//
//   - The owner is the one process that may write to a volume. Each new owner begins a new epoch.
//   - A record is one change to a volume, named by (epoch, incarnation, seq).
//   - A record is committed when a quorum has synced it. A committed record is accepted if it is
//     the next record of the newest epoch; only accepted records change the volume.
//   - The store is a replica's state: metadata in Pebble, and content in a file called the arena.
//   - A checkpoint is a log index up to which the store is durable. The replica's superblock
//     records it.
//   - A witness is a Raft voter that stores the log but no volume state.
//   - A state transfer replaces a replica's metadata with the leader's (Raft calls this a
//     snapshot). The rebuild that follows fetches the missing content.
//   - A replica is alone if its group has never had another member.
//
// # Components
//
// Each package imports only those listed above it:
//
//	consensus  the Raft protocol: assigns indexes to records and commits them
//	members    plans membership changes and leadership transfers
//	wire       encodes the messages between replicas
//	recovery   reads a replica's log from the journal
//	local      the replica on this node: its files, its store and its failure state
//	recordlog  appends, replicates and commits records
//	apply      applies committed records to the store and takes checkpoints
//	catchup    state transfer, rebuild, repair and verification
//
// docs/architecture.md follows one write through these packages.
//
// # Growing from one replica to several
//
// A replica that is alone stores no membership and no votes on disk, and always starts as the whole
// group. When the Volume object lists other members, a checkpoint first records the membership
// durably. Only then may the other replicas join. The volume stays in use throughout.
//
// # Crash recovery
//
// A process crash preserves everything that was appended, because the page cache holds it. A power
// failure preserves at least everything that Wait acknowledged. OpenDisk reads the journal once,
// and OpenGroup applies the committed records; for a replica that is alone, these are all records
// that have an index. Records that have an index but are not known to be committed go back into the
// Raft log. Any further payloads that continue the sequence without a gap are kept, and Recover
// proposes them again, unchanged, before a new epoch begins.
//
// # Locks
//
// The lock order is apply.Loop.applying > space.mu > Disk.mu > recordlog.Log.mu > apply.Loop.mu.
// Only apply.Loop.applying is held during a sync. Disk.committing is true while a goroutine syncs
// the journal for a commit; other commits wait until that one has ended, unless they overlap (overlap.go).
package replication
