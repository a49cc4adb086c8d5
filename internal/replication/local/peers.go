package local

import (
	"cmp"
	"context"
	"io"
	"time"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/remora-storage/remora/internal/replication/members"
	"github.com/remora-storage/remora/internal/sharedbuf"
)

// PeersConfig configures how a replica discovers and reaches its peers.
type PeersConfig struct {
	// Founders are the initial voters of a new volume. A replica with an empty log starts with this
	// membership, and is alone if it is the only founder. If Founders is nil, the replica waits for
	// a state transfer from a leader.
	Founders []uint64
	// Members returns the members that the Volume object currently lists, and Copies the number of
	// voters that it wants. If Members is nil, the membership never changes.
	Members func() []members.Member
	Copies  func() int
	// Node, if set, returns the node that hosts a member, for log messages.
	Node func(replica uint64) string
	// Send passes a message to the transport. It never blocks, and may drop the message. It must
	// copy the parts, because the caller reuses them.
	Send func(to uint64, kind uint8, parts ...[]byte)
	// SendShared, if set, is called instead of Send. It need not copy the parts of 32 KiB or more after
	// the first part, if it retains shared.Buffers while it uses them.
	SendShared func(to uint64, kind uint8, shared Shared, parts ...[]byte)
	// Flush, if set, is called without locks soon after one or more calls of Send. The transport
	// may buffer messages until then. Flush never blocks.
	Flush func(to uint64)
	// Fetch sends a bulk request to a peer (see Group.Bulk) and returns the response stream.
	Fetch func(ctx context.Context, from uint64, request []byte) (io.ReadCloser, error)
	// Changed is called in a new goroutine whenever the membership or the leader changes. Calls may
	// be reordered; the one with the higher index is current.
	Changed func(index uint64, voters, learners []uint64, leads bool)
	// Witness makes this replica a witness, which stores the log but no volume state.
	Witness bool
	// KeepBytes is the size of the records that a witness retains for an unavailable member; 0
	// means 256 MiB.
	KeepBytes int64
	// Force makes this replica the only member, regardless of its log. It is set after quorum was
	// lost and an operator has accepted the data loss.
	Force bool
	// FillRate limits the background rebuild, in bytes per second; 0 means 200 MiB/s.
	FillRate int64
	// RebuildRate, if set, overrides FillRate at run time whenever it returns a positive value.
	RebuildRate func() int64
	// Pace, if set, blocks until a rebuild or a scrub may transfer another n bytes.
	Pace func(ctx context.Context, n int64)
	// Smooth, if set, reports whether the replica must avoid bursts of disk I/O. It must not block.
	Smooth func() bool
	// Span, if set, starts the span of one step of catching up or of a conversion.
	Span func(name string) trace.Span
	// RetainBytes limits the log that a leader keeps on disk for followers that lag. 0 means 4 GiB or
	// a quarter of the volume's content, whichever is more; less than 0 means none.
	RetainBytes int64
	// LogBytes is the size of the payloads kept in memory for unavailable peers; 0 means 16 MiB.
	// Four times as much is kept for peers that are available but lag.
	LogBytes int64
	// After calls f in another goroutine after the delay d; nil means time.AfterFunc.
	After func(d time.Duration, f func())
	// Tick is the duration of one Raft tick (see consensus.ElectionTicks). 0 means 50 ms, and a
	// negative value means that the caller drives the clock.
	Tick time.Duration
	// IdleTicks is the number of ticks without activity after which a group may quiesce; 0 means
	// 100.
	IdleTicks int
	// Failed, if set, is called when the replica stops because of an error. It must not block.
	Failed func()
}

// Shared describes the content in a message. Its slices are valid only during the call of SendShared.
type Shared struct {
	// Sums provides the CRC32C of each 4 KiB block for the parts that consist of whole blocks, where
	// known.
	Sums    []func(block int) uint32
	Buffers []*sharedbuf.Buffer
}

// DefaultLogBytes is the default value of PeersConfig.LogBytes.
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

// StartSpan calls PeersConfig.Span, if it is set.
func (r *Replica) StartSpan(name string) trace.Span {
	if r.Peers.Span == nil {
		return noop.Span{}
	}
	return r.Peers.Span(name)
}
