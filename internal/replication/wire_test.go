package replication_test

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// sentFrame is a frame that one replica sent to another.
type sentFrame struct {
	from, to uint64
	kind     uint8
	body     []byte
}

// TestMalformedFramesAreRejected sends frames that are truncated, too long, corrupt, of an unknown
// kind, with an unknown entry type, or from the wrong sender. Each frame must be rejected as a
// whole, and the group must keep working.
func TestMalformedFramesAreRejected(t *testing.T) {
	c := newTrio(t, 1, 2, 3)
	var mu sync.Mutex
	var sentFrames []sentFrame
	c.mu.Lock()
	c.tap = func(l sentFrame) {
		mu.Lock()
		defer mu.Unlock()
		if len(l.body) < 64<<10 && len(sentFrames) < 1000 {
			sentFrames = append(sentFrames, l)
		}
	}
	c.mu.Unlock()
	n := c.nodes[1]
	n.own(true)
	n.file("before", 20_000)
	c.mu.Lock()
	c.tap = nil
	c.mu.Unlock()

	// Deliver each modified frame to its original recipient, so that the modification is the only
	// reason to reject it.
	refused := func(l sentFrame, kind uint8, from uint64, body []byte, what string) {
		t.Helper()
		require.Error(t, c.nodes[l.to].group.Receive(kind, from, slices.Clone(body)), "a frame of %d bytes, kind %d: %s", len(l.body), l.kind, what)
	}
	records := 0
	for _, l := range sentFrames {
		refused(l, 200, l.from, l.body, "unknown frame kind")
		refused(l, l.kind, l.from, append(slices.Clone(l.body), 0), "one extra byte")
		for cut := 0; cut < len(l.body); cut += 1 + len(l.body)/500 {
			refused(l, l.kind, l.from, l.body[:cut], "truncated")
		}
		if l.kind == wire.FrameRaft {
			refused(l, l.kind, l.from+100, l.body, "wrong sender")
			refused(l, l.kind, l.from, withEntry(t, l.body, 7), "unknown entry type")
			refused(l, l.kind, l.from, withEntry(t, l.body, -1), "negative entry type")
		}
		behind := firstRecordOffset(l)
		if behind == 0 || behind >= len(l.body) || records >= 20 { // the frame has no record, or enough were tested
			continue
		}
		if l.body[behind+8+5] != byte(record.Change) || binary.LittleEndian.Uint32(l.body[behind+4:]) != 0 {
			continue // Owner records are not encrypted; only the frame checksum and TLS protect them
		}
		records++
		// Skip the content: each block has its own checksum, which reads and scrubs verify.
		size, content := int(binary.LittleEndian.Uint32(l.body[behind:])), int(binary.LittleEndian.Uint32(l.body[behind+8+80:]))
		for at := behind + 8; at < behind+8+size-content; at++ {
			damaged := slices.Clone(l.body)
			damaged[at] ^= 1 << (at % 8)
			refused(l, l.kind, l.from, damaged, fmt.Sprintf("bit flipped at %d in the record at %d", at, behind))
		}
		long := slices.Clone(l.body)
		binary.LittleEndian.PutUint32(long[behind:], 1<<31)
		refused(l, l.kind, l.from, long, "a record of 2 GiB")
		many := slices.Clone(l.body)
		binary.LittleEndian.PutUint32(many[behind+4:], 1<<30)
		refused(l, l.kind, l.from, many, "a billion operations")
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		l := sentFrame{2, 3, uint8(1 + random.UintN(3)), make([]byte, 4+random.IntN(300))}
		for i := range l.body {
			l.body[i] = byte(random.Uint32())
		}
		binary.LittleEndian.PutUint32(l.body, random.Uint32N(uint32(len(l.body)))) // use a plausible length prefix
		if l.kind == wire.FrameAck && len(l.body) == 21 {
			l.body[0] = 2
		}
		refused(l, l.kind, l.from, l.body, "random bytes")
	}
	require.NotZero(t, records, "the test needs at least one frame with a record")

	n.file("after", 20_000)
	c.agree()
	for _, n := range c.nodes {
		require.NoError(t, n.group.Status().Err)
	}
	require.Eventually(t, func() bool { return n.group.Status().Group.Leader != 0 }, time.Minute, time.Millisecond)
}

// withEntry returns the body of a Raft frame with an additional empty entry of the given type.
func withEntry(t *testing.T, body []byte, of pb.EntryType) []byte {
	size := binary.LittleEndian.Uint32(body)
	var m pb.Message
	require.NoError(t, m.Unmarshal(body[4:4+size]))
	m.Entries = append(m.Entries, pb.Entry{Type: of})
	b, err := m.Marshal()
	require.NoError(t, err)
	return append(append(binary.LittleEndian.AppendUint32(nil, uint32(len(b))), b...), body[4+size:]...)
}

// firstRecordOffset returns the offset of the first record in a frame, or 0 if frames of its kind
// have no records.
func firstRecordOffset(l sentFrame) int {
	first := int(binary.LittleEndian.Uint32(l.body))
	switch l.kind {
	case wire.FrameRaft:
		return 4 + first
	case wire.FramePropose:
		return 4 + first*24
	}
	return 0
}
