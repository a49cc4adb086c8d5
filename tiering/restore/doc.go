// Package restore builds a volume's store from a snapshot in a bucket.
//
// The store treats the bucket like another peer. Install loads the metadata, as a state transfer
// does, after which all blocks are absent. Fill downloads the blocks pack by pack. Locate and Read
// fetch individual blocks for package cold.
//
// Packs are read from newest to oldest, and the store accepts only blocks that are still absent, so
// it gets each block as of the snapshot. Each block is first encrypted with the source volume's key
// and compared with the original checksum; a block that differs is never stored. It is then
// encrypted with the new volume's key under its original seal name, so all replicas restored from
// one snapshot are identical. Fill continues past unreadable packs and reports the loss as a
// DataLossError.
//
// At and Latest select a point in time in the shipped log. Install then also replays the log's
// records on top of their base snapshot, and re-encrypts them in the same way.
//
// This package never writes to the bucket. Interrupted operations can be retried.
package restore
