// Package emulated provides conditional writes on object stores that have none. It needs only that
// a read returns the last acknowledged write, and that a listing includes every object that exists
// for its whole duration. It uses no clock. On a store with conditional writes, it passes requests
// through and does not change the format. FORMAT.md specifies the objects.
//
// Packs, segments and manifests are reserved: the catalog assigns each name to a single writer, so
// they need no condition. Every other object becomes a register, which consists of a constant stub
// under the object's key and a directory of entries. An entry is written once, under a name that
// starts with a unique ballot. A write is a round of Paxos in which the directory is the only
// acceptor:
//
//  1. Propose. The writer chooses a ballot above all that it has listed, stores its content in a
//     propose entry, and lists the directory. The current version is the one in the highest accept
//     entry.
//  2. Accept. If the write's condition holds for the current version, the writer stores an accept
//     entry for its own version, and otherwise one for the current version, whose writer may have
//     crashed. It then lists the directory again.
//  3. A writer that finds a higher ballot in either listing aborts. If the second listing has none,
//     the version is chosen: every higher ballot finds the accept entry in its step 1.
//  4. Commit. The writer stores a commit entry and, if it is missing, the stub. Readers use the
//     highest commit entry, so they never see a version that was not chosen, and never write.
//  5. Prune. The writer deletes the entries of lower ballots in ascending order, except for the
//     content of the chosen version.
//
// A late PUT adds an entry that a higher ballot outranks, or that the next writer treats like that
// of a slow writer. A late DELETE removes an entry that is already obsolete.
//
// A listing is not atomic: during a prune it can miss both the old entries and the new ones. A
// prune deletes in ascending order, so this did not happen if an entry with a lower ballot still
// exists after the listing. A writer therefore checks for the entry that it has just stored, and a
// reader for the content of the version that it has found.
package emulated
