// Package pack defines the format of a volume's objects in a bucket (see FORMAT.md). It only
// encodes and decodes, and does no network or file I/O. The main terms are:
//
//   - A pack is an immutable object with data blocks and metadata pages, followed by an index.
//   - A frame is the unit of compression and encryption within an object.
//   - A part is the set of blocks of one blob (the data of one file chunk) within a pack.
//   - A page is a sorted run of metadata keys and values.
//   - A manifest lists the packs and pages of one snapshot. A large one is paged: it keeps its
//     packs in a pack list, which is stored in packs.
//   - A segment is an object with consecutive records of the shipped log.
//   - The catalog lists a volume's snapshots and the objects that they retain.
//
// Blocks on disk are ciphertext, which does not compress. A pack therefore stores the plaintext
// that the application wrote, compressed and then encrypted again. With each block it stores the
// name of the block's seal (the identity of the write, which determines the nonce) and the checksum
// of the original ciphertext. The same plaintext, key and name produce the same ciphertext, so a
// restore reproduces the original block exactly, and the checksum proves it.
//
// No nonce is reused: each object has a random salt from which its key is derived, and numbers its
// frames. The additional authenticated data of a frame contains the object key and the frame type.
// This detects a bucket that returns wrong bytes, even the valid bytes of another object. An
// unencrypted volume uses a well-known key, which provides integrity checks but no confidentiality.
//
// Reading or writing a pack needs memory for its index and one frame. Decoders check sizes against
// limits before they allocate.
package pack
