package recordlog

import "math"

// minMemory lets a log keep one large record for a follower while it commits the next.
const minMemory = 2<<20 + 64<<10

// memoryLimit returns how many bytes of records the log may keep, given what the other logs of the
// process use. The owner's backlog may take half of that, and the rest is for followers that lag.
func (l *Log) memoryLimit() int64 {
	if l.cfg.Memory == nil {
		return math.MaxInt64
	}
	used := l.table.bytes + l.table.extra
	limit := max(l.cfg.Memory.Limit(used, math.MaxInt64), minMemory)
	return int64(float64(limit) * float64(l.table.bytes+1) / float64(used+1)) // small records take several times their size
}

// maxUnapplied returns the backlog above which the owner's changes wait.
func (l *Log) maxUnapplied() int64 { return min(l.cfg.MaxUnapplied, l.memoryLimit()/2) }

// keptBytes returns the size of the records that are kept for unavailable peers.
func (l *Log) keptBytes() int64 { return min(l.replica.Peers.LogBytes, l.memoryLimit()/laggingFactor) }

// overloaded reports whether the log must drop records from peers. Beyond its share of the memory, it does so
// only while it has records to sync or apply. The others may need further records before they are committed.
func (l *Log) overloaded() bool {
	busy := l.unapplied > 0 || len(l.writer.unsynced) > 0
	return !l.shrinkTable(l.table.limit) || busy && !l.shrinkTable(l.memoryLimit())
}
