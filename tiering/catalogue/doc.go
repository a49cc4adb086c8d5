// Package catalogue maintains a volume's catalog, its only mutable object in a bucket, and collects
// garbage. A snapshot holds a pack if the pack must be retained for it. A pin protects a snapshot
// from deletion. To condemn an object is to mark it as garbage in the catalog.
//
// Every update is a single PUT with If-Match. Uploads, restores and sweeps on any machine are
// therefore serialized without a lock, and each may crash between any two requests.
//
//  1. Begin adds a snapshot in the uploading phase, which holds the packs of its predecessor. An
//     unfinished predecessor is superseded: its uploader can no longer reserve names or commit.
//  2. Reserve reserves pack names. Objects are only written under reserved names, so all objects
//     are known without a LIST.
//  3. Commit marks the snapshot as stored and releases the packs that its manifest does not
//     reference.
//  4. Delete and Prune remove snapshots, unless a restore or a replica with evicted data has pinned
//     them.
//  5. Objects that no snapshot holds after an update are condemned in the same PUT.
//  6. Sweep deletes objects a day after they were condemned, and again a day later to catch delayed
//     PUTs.
//
// The names of shipped log segments are reserved in the same way. Segments are held by their base
// snapshot or, until they have one, by the newest chain (see pack.Shipping).
//
// The key invariant is that a condemned name is never held again. A sweep is therefore safe even
// with a wrong clock, a stale catalog, or an arbitrarily long pause.
//
// A bucket that is over its quota rejects catalog updates; editToDelete describes how snapshots are
// deleted in that case. A missing or corrupt catalog is never replaced by an empty one; see
// ErrNeedsRepair.
package catalogue
