// Package upload uploads a frozen state of one replica to a bucket as a snapshot. Package pack
// defines the terms pack, page, manifest and catalog.
//
//  1. Begin allocates a snapshot number in the catalog and determines what the bucket already has.
//  2. Finish uploads the missing blocks and metadata pages, then the manifest, and finally commits
//     the snapshot in the catalog.
//
// If a block is in several packs, the last pack has the current version. A pack may also contain a
// block that has since become a hole; the metadata takes precedence.
//
// The process may crash between any two requests, and the volume keeps no record of what was
// uploaded. Instead, each pack's index lists the seals of its blocks. The next Begin, on any
// replica, compares those seals with its own and reuses the blocks that match. This also works if
// the volume has lost records that the bucket contains.
package upload
