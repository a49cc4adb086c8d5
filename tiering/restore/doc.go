// Package restore makes a volume of a snapshot in a bucket.
//
// To a store, a bucket is one more peer. Install gives it the metadata, as a peer's snapshot does; everything is absent then. Fill brings the
// content, pack by pack. Locate and Read bring a few blocks, for package cold.
//
// Packs are read from the newest to the oldest, and a store takes only what it lacks: so it gets each block as it was at the snapshot. The
// volume has a key of its own. Blocks are sealed with it under the names that they had, so that all replicas that are made of a snapshot are
// the same. Before that each is sealed with the old key, and compared with the checksum that the old volume had: a block that differs is
// never stored. Fill continues past unreadable packs and reports what is lost (DataLossError).
//
// At and Latest find a moment in the shipped log. Install then applies its records, too, sealed likewise.
//
// Nothing is changed in the bucket. What breaks off can be called again.
package restore
