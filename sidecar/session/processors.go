package session

import "runtime"

// cpus is the number of CPUs that the process may use, given the machine and the container's CPU
// limit.
var cpus = runtime.GOMAXPROCS(0)

// spareProcessors is the number of extra Go scheduler Ps, for workers that are blocked reading the
// FUSE connection, for the goroutine that syncs and for a sysmon.Damper.
const spareProcessors = 4

// AddSpareProcessors raises GOMAXPROCS above the number of CPUs. A goroutine keeps its scheduler P
// during a system call. If no P is idle, the runtime's sysmon thread wakes every 20 microseconds to
// retake it, which costs a fifth of the CPU time of a small write.
func AddSpareProcessors() { runtime.GOMAXPROCS(cpus + spareProcessors) }

// baseWorkers returns the number of workers that are never parked.
func baseWorkers() int32 { return int32(min(max(min(cpus, runtime.GOMAXPROCS(0)), 2), maxWorkers)) }
