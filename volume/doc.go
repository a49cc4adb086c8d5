// Package volume has the transitions of a Volume: every way in which its nodes, members, phase and owner
// change. They are functions without I/O or a clock, which dev mode, sidecars, the node plugin and the
// controller apply inside a compare-and-swap.
//
// The life of a volume of several copies:
//
//  1. Its first pod makes it, Pending (Claim). It is given nodes (Place).
//  2. Each node makes an empty replica (Join). The last one makes it Bootstrapping; the owner's first record,
//     Ready.
//  3. From then on the object only wishes (BringTo, Replace, Grow, Shrink). The group's leader changes the
//     members in the log, and tells the object (Announce).
//  4. An object that has forgotten what the log did is mended from what nodes remember (Restore).
package volume
