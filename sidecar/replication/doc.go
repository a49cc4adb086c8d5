// Package replication is the log of the volumes on a disk directory. A volume's replicas are one group,
// whether there is one of them or several. Disk commits for all groups of a directory, with one journal.
// Group wires the parts of one replica, owns their goroutines, and implements cachefs.Log for the owner.
//
// The parts, each of which knows only those before it:
//
//	consensus  the protocol: which record has which index, and what is committed
//	members    who votes, learns, leaves and leads
//	wire       what peers send each other, as bytes
//	recovery   what the journal has of a replica
//	local      the replica on this node: its files, its store, whether it goes on
//	recordlog  what the owner wrote, and who has it
//	apply      committed records to the store; checkpoints
//	catchup    a replica is filled, healed and compared
//
// docs/architecture.md follows one write through them.
//
// # From one replica to several
//
// A replica that has always been alone keeps no members and no votes on its disk: it is the whole group, and
// starts as that. When the Volume object names others, a checkpoint says durably who the members are, and
// only then may others join. The volume is in use meanwhile.
//
// # What a crash leaves
//
// The death of the process leaves everything that was appended: the page cache has it. A power cut leaves at
// least everything that Wait acknowledged. OpenDisk reads the journal once, and OpenGroup applies what is
// committed: of a replica that is alone, all that has an index. What has one and is not known to be committed
// goes back into Raft's log. Gap-free payloads behind it are kept: Recover proposes them again, unchanged,
// before a new epoch begins.
//
// # Locks
//
// apply.Loop.applying > space.mu > Disk.mu > recordlog.Log.mu > apply.Loop.mu. Only the first is held over a
// sync. Disk.committing is true while somebody is in the journal's sync: whoever else needs one waits until
// it has ended.
package replication
