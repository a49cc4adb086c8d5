package telemetry

import "time"

// cause is what a request spent most of its time on: the attribute remora.waited_for.
type cause uint8

const (
	causeCPU      cause = iota // none of the others: it ran, or waited for a processor
	causeQueue                 // room in the log, or other changes
	causeDisk                  // of this node
	causePeerDisk              // of the peer whose answer made the majority
	causePeer                  // the way to that peer and back, or its silence
	causeElection              // no replica led the group
	causeFetch                 // content that a peer had
	causeBucket                // content that was in the bucket only
	causeThrottle              // flow control, for a follower that lags
	numCauses
)

var causeNames = [numCauses]string{"cpu", "queue", "disk", "peer_disk", "peer", "election", "fetch", "bucket", "throttle"}

// breakdown is the critical path of a request: nanoseconds by cause.
type breakdown [numCauses]int64

// largest gives the processor what is left of total, and returns the largest share.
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

// shortestWait is the time below which a request has not waited for a device, unless it asked for a sync.
const shortestWait = int64(100 * time.Microsecond)

// waitedFor names the cause of a request that has ended.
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
