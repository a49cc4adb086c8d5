// Package simulation tests the control plane in a deterministic simulation. It contains only tests.
//
// A run is a function of its seed:
//
//  1. The seed chooses the nodes, the classes, and how often each action and fault occurs. It
//     favors one or two topics, so that the actions of those features meet often.
//  2. In each step, users may act or a fault may begin. Then Kubernetes and the nodes take their
//     turn, the controller makes a pass, and simulated time advances while its tasks run.
//  3. The safety invariants are checked before every step.
//  4. The faults end. Every pod must start, or doctor must name the cause. Replicas must spread over
//     the zones and come to rest. Sometimes a gray failure follows, which lasts until it has been
//     remedied, or the whole node pool is replaced.
//  5. The users delete everything, and nothing may remain.
//
// The controller is the real one (controller.Lead), with its goroutines and timers, in a synctest
// bubble. Each of its requests waits at a gate of the scheduler, which opens one gate at a time and
// then waits until all goroutines are blocked again. Everything else runs in the scheduler's
// goroutine. Fakes must therefore not iterate over maps, and must draw random numbers only from
// world.rng.
//
// The content of a volume is a version: a node in a tree of writes. A snapshot stores that number
// in real packs, under the volume's real key. The invariants read it back from the bucket, and
// compare it with what was written. They do not use package needs.
//
// The files, without their suffix _test.go:
//
//	scheduler    simulated time, and the gates
//	api          the API server's storage; client and cache give the controller access to it
//	kubernetes   Kubernetes' controllers and scheduler; snapshotter is its snapshot-controller
//	controller   runs and kills the controller, and schedules its tasks
//	node         node plugins; kubelet starts pods, and replication stands in for Raft
//	remote       admits clients, and has keepers own their volumes
//	sidecar      takes and uploads snapshots; cold restores and evicts
//	bucket       buckets; keys is the key service
//	moves        changes of a class's bucket
//	others       other clusters and earlier namespaces with the same names
//	actions      the table of actions, which are in claims, snapshots, admin and faults
//	reverts      the actions and invariants of reverts; groups and imports are alike
//	coverage     the schedules of classes
//	standbys     demotes and promotes claims; othersite is the cluster that shares their bucket
//	pairs        is not random: it tries every ordered pair of operations on each kind of volume
//	etcd         restores etcd, and exempts each affected object until its repair
//	stranded     the pins and objects that only an administrator can remove
//	safety       the invariants, which compare the cluster with promises
//	gray         lost zones, and failed links and disks beside a healthy quorum
//	liveness     steps 4 and 5; placement has the actions and invariants of moves
//
// To add an action or a fault, write a method of world that reports whether it had an effect, and
// list it in the table in actions. If it creates objects, delete them in world.deleteEverything. To
// add an invariant, write a method that returns an error, and list it in invariants or leftovers.
// Then plant a bug in planted_test.go, to show that the action reaches it and the invariant detects
// it.
package simulation
