// Package upload stores snapshots of a volume in a bucket, from one replica's store.
//
// A store changes all the time, and its content is changed in place. So a volume is uploaded as a running machine is moved, in passes:
//
//  1. Begin takes a number in the catalogue, and finds out what the bucket has.
//  2. Pass sends all blocks that were written since the pass before; the first, all that the bucket lacks. What is
//     written meanwhile is the next pass's. Each block is in the bucket as it was at some moment since the pass began.
//  3. Freeze is called while nothing is applied to the store. It reads what is left into files, and remembers the metadata of this very
//     moment. Nobody waits for the bucket then.
//  4. Finish sends the files, the pages of metadata that the bucket does not have, the manifest, and last the catalogue.
//
// Why that is the volume at the moment of Freeze: of a block that is in several packs, the last one counts, and whatever was written
// after a pass had begun is in a later one. What a block was before it became a hole is in a pack, too, but the metadata say that it is one.
//
// A process can die between any two requests, and nothing about uploads is kept at the volume. The index of
// a pack names the seals of its blocks, so the next Begin, on any replica, compares them with its own and
// uses what fits. That also holds where the volume has lost records that the bucket has.
package upload
