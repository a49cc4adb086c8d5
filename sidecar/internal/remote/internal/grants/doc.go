// Package grants tracks which clients of a shared volume may cache which inodes. It has no goroutines and no
// I/O. Package remote connects it to the file system and to the clients.
//
// A grant lets one client cache the metadata of one inode. A recall withdraws it. A client uses its grants
// only while it has a lease, so that a silent client delays the others for a bounded time.
//
//  1. Every change is numbered. It recalls the grants on its inodes, and never waits (Table.Changed).
//  2. A reply waits until the recalls of the changes that it could reveal have ended (Table.Blocker).
//  3. A recall ends with its acknowledgment, or with the lease that the holder had when it was queued. A closed
//     connection ends nothing, because the client may not know of it.
//  4. A holder's recalls are sent before its next lease (Holder.Take). A client without a lease thus delays
//     nobody, and one renewal makes its whole cache usable again.
//  5. Grants are not logged. A new owner assumes that every client has an unacknowledged recall, and a lease
//     from the previous owner (Table.Inherit).
//
// The times assume that the rates of two clocks differ by less than a tenth.
package grants

import "time"

const (
	// Lease is how long a client may use its grants, from when it asked for the lease.
	Lease = 2 * time.Second
	// ConfirmedFor is how long after a quorum has confirmed it an owner may give leases.
	ConfirmedFor = 500 * time.Millisecond
	// OwnerLease is how long the owner assumes a lease to last.
	OwnerLease = Lease + Lease/10
	// Inherited is how long the leases of a replaced owner can last.
	Inherited = OwnerLease + ConfirmedFor + ConfirmedFor/10
	// Penalty is how long a client gets no lease after it has failed to acknowledge a recall.
	Penalty = 30 * time.Second

	// overdue is how long an unacknowledged recall must have lasted to count as a failure of its client. An
	// idle client's lease can end while a recall is on its way.
	overdue = Lease / 2
	// quietTime is how long an inode must be unchanged after a recall before it is granted again. It saves the
	// recalls during a burst of changes. It is short, because every path through a directory needs its grant.
	quietTime = 30 * time.Millisecond
	// maxQueued limits the recalls that wait to be sent to one client. They fit into one frame.
	maxQueued = 8192
)
