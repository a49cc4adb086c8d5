package local

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/remora-storage/remora/sidecar/replication/members"
)

// PeersConfig is how a replica reaches others, and learns of them.
type PeersConfig struct {
	// Founders are the voters of a volume that is being made: a replica with an empty log starts with them;
	// alone, if it is the only one. Nil: it is caught up by a leader.
	Founders []uint64
	// Members are who the Volume object names, now; Copies how many voters it wants. Nil: nobody changes the
	// members.
	Members func() []members.Member
	Copies  func() int
	// Node is where a member's disk is, for the log; nil: nobody knows.
	Node func(replica uint64) string
	// Send hands a message to the transport. It never blocks, and may lose it. It copies the parts: they
	// change when it has returned. Only those of 32 KiB and more behind the first are content that never
	// changes, and need no copy.
	Send func(to uint64, kind uint8, parts ...[]byte)
	// SendSummed, if it is set, is called in place of Send: sums are the CRC32C of each 4 KiB of parts that
	// are whole blocks, where they are known.
	SendSummed func(to uint64, kind uint8, sums []func(block int) uint32, parts ...[]byte)
	// Flush, if it is set, is called soon after one or more calls of Send, without locks: until then what was
	// sent may be kept together. It never blocks either.
	Flush func(to uint64)
	// Fetch opens the answer of a peer to a bulk request (Group.Bulk).
	Fetch func(ctx context.Context, from uint64, request []byte) (io.ReadCloser, error)
	// Changed is told who the members are, when they or the leader have changed, in a goroutine of its own.
	// Of two calls the one with the higher index is right.
	Changed func(index uint64, voters, learners []uint64, leads bool)
	// Witness makes this replica one that keeps records and no state.
	Witness bool
	// KeepBytes of records are kept by a witness for a member that is away; 0 means 256 MiB.
	KeepBytes int64
	// Force makes this replica the only member, whatever its log says: a majority was lost, and somebody has
	// accepted the loss of data.
	Force bool
	// FillRate bounds the bytes a second at which absent content is filled in the background; 0 means 200
	// MiB.
	FillRate int64
	// RebuildRate, if it is set and returns more than 0, overrides FillRate while the replica runs.
	RebuildRate func() int64
	// RetainBytes limits the log that a leader keeps on disk for followers that lag. 0 means 4 GiB or
	// a quarter of the volume's content, whichever is more; less than 0 means none.
	RetainBytes int64
	// LogBytes of payloads are kept in memory for peers that are away, four times as much for those that are
	// there and lag; 0 means 16 MiB.
	LogBytes int64
	// After calls f in a while, in another goroutine; nil: time.AfterFunc.
	After func(d time.Duration, f func())
	// Tick is the distance of two ticks (consensus.ElectionTicks); 0 means 50 ms, less than 0 that the caller
	// ticks.
	Tick time.Duration
	// IdleTicks without work let a group rest; 0 means 100.
	IdleTicks int
	// Failed, if it is set, is called when the replica stops for an error. It must not block.
	Failed func()
}

// DefaultLogBytes is what PeersConfig.LogBytes is if it is 0.
const DefaultLogBytes = 16 << 20

func (c PeersConfig) withDefaults() PeersConfig {
	c.LogBytes = cmp.Or(c.LogBytes, DefaultLogBytes)
	c.KeepBytes = cmp.Or(c.KeepBytes, 256<<20)
	c.FillRate = cmp.Or(c.FillRate, 200<<20)
	c.Tick = cmp.Or(c.Tick, 50*time.Millisecond)
	c.IdleTicks = cmp.Or(c.IdleTicks, 100)
	if c.After == nil {
		c.After = func(d time.Duration, f func()) { time.AfterFunc(d, f) }
	}
	return c
}
