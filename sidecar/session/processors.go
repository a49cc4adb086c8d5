package session

import "runtime"

// cpus is how many CPUs the process may use, by the machine and by its container's limit.
var cpus = runtime.GOMAXPROCS(0)

// spareProcessors is for workers that wait in a read of the connection, and for the one that syncs.
const spareProcessors = 4

// AddSpareProcessors raises GOMAXPROCS above the number of CPUs. A goroutine keeps its processor in a system
// call. Where none is idle, Go's monitor thread wakes every 20 microseconds to take it away, which costs a
// fifth of the CPU time of a small write.
func AddSpareProcessors() { runtime.GOMAXPROCS(cpus + spareProcessors) }

// baseWorkers is how many workers always wait for a request.
func baseWorkers() int32 { return int32(min(max(min(cpus, runtime.GOMAXPROCS(0)), 2), maxWorkers)) }
