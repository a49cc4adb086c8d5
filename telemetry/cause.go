package telemetry

import "time"

// cause is what a request spent most of its time on. It is exported as the span attribute
// remora.waited_for.
type cause uint8

const (
	causeCPU      cause = iota // running or waiting for CPU; the default
	causeQueue                 // waiting for log space or for other writes
	causeDisk                  // waiting for the local disk
	causePeerDisk              // waiting for the disk of the peer that completed the quorum
	causePeer                  // network round trip to a peer, or an unresponsive peer
	causeElection              // waiting for a leader election
	causeFetch                 // fetching missing blocks from a peer
	causeBucket                // fetching missing blocks from the bucket
	causeThrottle              // flow control for a lagging follower
	causeLimit                 // the volume's I/O limits
	causeShare                 // the tenant's fair share of a saturated disk
	causeClient                // a recall from a client of a shared volume
	numCauses
)

var causeNames = [numCauses]string{"cpu", "queue", "disk", "peer_disk", "peer", "election", "fetch", "bucket", "throttle",
	"limit", "fair_share", "client"}

// breakdown divides the critical path of a request into nanoseconds per cause.
type breakdown [numCauses]int64

// largest attributes the unexplained remainder of total to the CPU and returns the cause with the
// largest share.
func (b *breakdown) largest(total int64) cause {
	b[causeCPU] = total
	for _, d := range b[causeCPU+1:] {
		b[causeCPU] -= d
	}
	most := causeCPU
	for c := range numCauses {
		if b[c] > b[most] {
			most = c
		}
	}
	return most
}

// shortestWait is the duration below which a request is assumed not to have waited for a device,
// unless it waited for a sync.
const shortestWait = int64(100 * time.Microsecond)

// waitedFor returns the dominant cause of a completed request's latency.
func (io *IO) waitedFor() cause {
	rec := &io.rec
	var b breakdown
	if io.waited {
		b = io.wait.spent
	}
	for i, stage := range rec.stageName[:rec.stages] {
		d := rec.stageTime[i].length()
		switch stage {
		case StageQueue:
			b[causeQueue] += d
		case StageThrottle:
			b[causeThrottle] += d
		case StageLimit:
			b[causeLimit] += d
		case StageRemote:
			b[causePeer] += d
		case StageRecall:
			b[causeClient] += d
		case StageShare:
			b[causeShare] += d
		case StageJournal, StageDisk:
			b[causeDisk] += d
		case StageFetch:
			if rec.fromBucket>>i&1 != 0 {
				b[causeBucket] += d
			} else {
				b[causeFetch] += d
			}
		}
	}
	return b.largest(rec.end - rec.start)
}
