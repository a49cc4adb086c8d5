// Package snapshot does for volumes what `remora snapshot` and `remora restore` promise: a Queue takes
// snapshots of a replica that is in use, and uploads them; Found makes the first replica of a new volume from
// one. Both can be ended at any moment, and go on from there.
package snapshot
