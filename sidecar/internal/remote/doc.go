// Package remote forwards the file system calls of a remote mount to the owner of its volume.
//
// The Server runs in the process that owns the volume, which in a cluster is a keeper. Each pod's
// sidecar has a Client. FORMAT.md specifies the messages, which mirror the methods of cachefs.FS.
//
// A shared volume has many clients, which cache metadata under grants (package grants, lease.go). Any other volume has a sole client (sole.go),
// whose session uses a View as if it were the local file system.
//
// # Path of a request
//
//  1. The Client dials all replicas of the volume. Only the owner welcomes it. The Client then attaches
//     as a cachefs.Client, which is in the log and survives the connection, the sidecar and the owner.
//  2. Client.Do sends the request, unless its cache has the reply. The Server returns the saved response if the request has already
//     changed the volume, and otherwise executes it.
//  3. The Server waits for a quorum and for recalls, and replies. It sends heartbeats meanwhile.
//  4. If the connection fails or is silent, Do sends the request again on the next connection.
//  5. Once the kernel has the reply, the next request reports that, and the saved response is dropped.
//
// # Rules
//
//  1. A reply waits until every record that it could have observed is accepted. That includes reads and
//     errors. A client could otherwise learn an inode number that a failover gives to another file.
//     A read observes only its chunks and the size of its file, and a stat only its inode. Except for an
//     attach, the reply also waits until those records' recalls have ended. One client could otherwise see a
//     change before another stops seeing the old state.
//  2. A reply about names or locks that wrote no record also waits until a quorum has confirmed that the
//     owner is current. A replaced owner therefore cannot hide a change. That includes the reads of a
//     shared raw disk, whose clients coordinate without names or locks. While clients may cache, a recent
//     confirmation suffices for lookups and listings, because the next owner waits for longer than that.
//  3. A client has one live connection. The Server closes the previous one, and waits for its requests,
//     before it welcomes the next. A request thus never runs beside its own retry.
//
// The Server bounds the memory, the lock waits and the saved responses of each client. It waits for one client
// on behalf of another only briefly: for a lease, and for the memory of large requests (budget.go).
package remote
