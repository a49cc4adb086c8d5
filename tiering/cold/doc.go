// Package cold lets a replica operate with only part of its data on disk. Cold blocks exist only in
// the bucket, and are of two kinds:
//
//   - Absent blocks belong to a lazily restored volume and have not been downloaded yet. They are
//     in the origin, a snapshot of the source volume that each replica pins until it no longer
//     needs it.
//   - Evicted blocks were removed from the disk to free space. The store keeps their seals, and
//     their data is in the one snapshot of the volume itself that the replica has pinned.
//
// Readers get both kinds through Fetch. Each replica decides independently what to evict, in
// rounds:
//
//  1. Read the catalog, and move the pin to the newest snapshot if that contains all evicted
//     blocks.
//  2. Select the chunks that exceed the age limit (see lastUse and sweep). If the replica exceeds
//     its size limit, also sort the chunks, coldest first, and select enough to get below it.
//  3. Evict each selected block whose seal matches an entry in a pack index, after confirming that
//     the pack exists.
//  4. Take a checkpoint, and then free the blocks' disk space.
//  5. If selected blocks are not in any snapshot yet, the owner uploads an automatic snapshot.
//
// A replica that is being rebuilt does not download the blocks that its peers have evicted. It
// performs steps 1 and 3 with seals from those peers instead; see EvictAbsent.
//
// The key invariant is that every block that is evicted, or would be after a power failure, is in a
// snapshot that this replica has pinned. No store lock is held during a bucket request, so local
// I/O never waits for the bucket.
package cold
