// Package volume defines the state transitions of a Volume: all changes to its nodes, members,
// phase and owner. The transitions are functions without I/O or a clock. Dev mode, sidecars, the
// node plugin and the controller apply them inside a compare-and-swap.
//
// The lifecycle of a replicated volume:
//
//  1. The first pod creates the volume in phase Pending (Acquire), and nodes are assigned (Place).
//  2. Each node creates an empty replica (Join). The last join moves the volume to Bootstrapping,
//     and the owner's first record moves it to Ready.
//  3. From then on, the object only expresses the desired membership (BringTo, Replace, Grow,
//     Shrink). The Raft leader makes the change in the log and records it in the object (Announce).
//  4. If the object falls behind the log, as after an etcd restore, it is repaired from the state
//     that nodes have persisted (Restore).
//
// Operations, such as clones, reverts and promotions, keep their own state in the object, and do not
// read each other's. `make lint` enforces that. They share one model:
//
//	activity.go   ActivityOf derives who serves a volume, and its states
//	admission.go  one table admits, queues or refuses a request in each state
//	operation.go  describes any operation in the same way, for users
//	task.go       the one type of work that keepers get, and their report
//	released.go   translates to and from the released fields
package volume
