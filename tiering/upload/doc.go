// Package upload stores snapshots of a volume in a bucket, from a frozen state of one replica:
//
//  1. Begin takes a number in the catalogue, and finds out what the bucket has.
//  2. Finish sends the blocks and the pages of metadata that it lacks, the manifest, and last the catalogue.
//
// Of a block that is in several packs, the last one counts. What a block was before it became a hole may be in
// a pack, too, but the metadata say that it is one.
//
// A process can die between any two requests, and the volume does not note what was sent. The index of
// a pack names the seals of its blocks, so the next Begin, on any replica, compares them with its own and
// uses what fits. That also holds where the volume has lost records that the bucket has.
package upload
