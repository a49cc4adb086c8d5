// Package catalogue keeps the one object of a volume that changes in a bucket, and deletes what it condemns.
//
// Every change is one PUT with If-Match, so uploaders, restores and sweeps on any machine take turns without
// a lock, and each may die between any two requests.
//
//  1. Begin adds a snapshot that is being uploaded. It holds the packs of the snapshot before it. If that
//     one was unfinished, it ends here: its uploader can neither reserve nor commit any more.
//  2. Reserve adds names of packs. Nothing is put under a name that was not reserved, so all objects are
//     known without a LIST.
//  3. Commit makes the snapshot count, and lets go of the packs that its manifest does not name.
//  4. Delete and Prune remove snapshots, unless a restore or a replica that evicts has pinned them.
//  5. What no snapshot holds after a change is condemned by the same PUT.
//  6. Sweep deletes what was condemned a day ago, and again a day later, for PUTs that came late.
//
// Segments of the shipped log have their names reserved, too. They are held by the snapshot that is their
// base, and until there is one by the newest chain.
//
// What must always hold: a name that is condemned is never held again. That is why a sweep is safe whatever
// its clock says, however old the catalogue is that it has read, and however long it pauses.
//
// A bucket over its quota refuses that PUT; editToDelete describes how snapshots are deleted there. A
// catalogue that is missing or corrupt is never replaced by an empty one: see ErrNeedsRepair.
package catalogue
