// Package cold lets a replica work without all of its content on its disk. Two kinds of blocks are only in
// the bucket:
//
//   - Absent ones, of a volume that was restored lazily. They are in its origin, a snapshot of another
//     volume, which is pinned until the replica needs it no more.
//   - Evicted ones. They keep their seals in the store, and are in the one snapshot of the volume itself that
//     the replica has pinned.
//
// Readers get both by Fetch. Each replica decides for itself what leaves, in rounds:
//
//  1. It reads the catalogue, and moves its pin to the newest snapshot if that has all it has evicted.
//  2. It orders its chunks, the coldest first, and takes as many as it has too much.
//  3. Of these it evicts the blocks that the index of a pack names with the seal that the store has, if the
//     bucket says that the pack is there.
//  4. After a checkpoint, the blocks go back to the disk.
//  5. If cold blocks are in no snapshot yet, the owner stores an automatic one.
//
// What must always hold: every block that is evicted, or would be after a power cut, is in a snapshot that
// this replica has pinned. No lock of the store is held over a request, so local I/O never waits for one.
package cold
