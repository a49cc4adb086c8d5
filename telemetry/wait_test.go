package telemetry_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	trace "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/remora-storage/remora/telemetry"
)

// rig is a test volume in which replica 9 is the leader and replicas 1 and 2 are followers. The
// test sets its clock in milliseconds.
type rig struct {
	*telemetry.VolumeRecorder
	r   *telemetry.Recorder
	rc  *receiver
	now atomic.Int64
}

func ms(n int64) int64 { return 1_700_000_000e9 + n*1e6 }

func newRig(t *testing.T, rule string) *rig {
	g := &rig{rc: newReceiver(t)}
	sampling, err := telemetry.ParseSampling(rule)
	require.NoError(t, err)
	g.r, err = telemetry.New(telemetry.Config{
		Service: "s", Endpoint: g.rc.URL, Timeout: time.Minute, Now: g.now.Load,
		Registry: prometheus.NewPedanticRegistry(),
		Nodes:    func(string) map[uint64]string { return map[uint64]string{9: "own", 1: "one", 2: "two"} },
	})
	require.NoError(t, err)
	t.Cleanup(func() { closeNow(t, g.r); requireSpanAccounting(t, g.r) })
	g.VolumeRecorder = g.r.Volume("v", sampling)
	g.leader(0, 9)
	return g
}

func (g *rig) at(n int64) *rig { g.now.Store(ms(n)); return g }

func (g *rig) leader(at int64, id uint64) { g.at(at).SetGroup(9, id, []uint64{9, 1, 2}) }

func (g *rig) sync(from, to int64) { g.Synced(ms(from), ms(to)) }

func (g *rig) commit(at int64, seq uint64, answers ...telemetry.Part) {
	ref := g.Commit(ms(0), ms(at), 1, 1, seq, seq, nil)
	for _, p := range answers {
		g.Part(ref, p)
	}
}

func ack(peer uint64, from, to, onDisk int64) telemetry.Part {
	return telemetry.Part{Peer: peer, Start: ms(from), End: ms(to), Synced: onDisk * 1e6}
}

// fsync records an fsync that waits for the log record seq. The function log adds the events that
// occur during the wait.
func (g *rig) fsync(from, to int64, seq uint64, log func(*rig)) {
	io := g.at(from).Begin(telemetry.OpFsync, 1, 42)
	log(g)
	g.at(to)
	io.Committed(ms(from), seq, telemetry.SpanRef{})
	io.End(0)
}

// below formats the span tree under parent, with durations in milliseconds. It requires each child
// to lie within its parent's time range.
func (g *rig) below(t *testing.T, parent *trace.Span) string {
	var children []string
	for _, s := range g.rc.spans {
		if !bytes.Equal(s.ParentSpanId, parent.SpanId) || !bytes.Equal(s.TraceId, parent.TraceId) {
			continue
		}
		require.GreaterOrEqual(t, s.StartTimeUnixNano, parent.StartTimeUnixNano)
		require.LessOrEqual(t, s.EndTimeUnixNano, parent.EndTimeUnixNano)
		text, a := fmt.Sprint(s.Name, " ", (s.EndTimeUnixNano-s.StartTimeUnixNano)/1e6), attrs(s)
		if node, ok := a["k8s.node.name"].(string); ok {
			text += " " + node
		}
		for _, flag := range []string{"needed", "late"} {
			if a["remora.peer."+flag] == true {
				text += " " + flag
			}
		}
		if more := g.below(t, s); more != "" {
			text += " (" + more + ")"
		}
		children = append(children, text)
	}
	return strings.Join(children, ", ")
}

// TestWaitedFor checks the cause and child spans of an fsync that waits from 0 to 100 ms for record
// 7. The parts must be exported with the fsync, although the sampling rule would not keep them
// individually.
func TestWaitedFor(t *testing.T) {
	for _, c := range []struct {
		name, cause, parts string
		log                func(*rig)
	}{
		{"time in the previous sync counts", "disk", "journal 60, journal 39", func(g *rig) {
			g.sync(-10, 60)
			g.commit(60, 6)
			g.sync(60, 99)
			g.commit(99, 7)
		}},
		{"both peers are faster than the disk", "disk", "replicate 2 one, replicate 3 two needed, journal 99",
			func(g *rig) { g.commit(3, 7, ack(1, 0, 2, 0), ack(2, 0, 3, 0)); g.sync(0, 99) }},
		{"slow peer disk", "peer_disk",
			"journal 2, replicate 99 one needed (queue 0, journal 90), replicate 100 two late",
			func(g *rig) { g.sync(0, 2); g.commit(99, 7, ack(1, 0, 99, 90)) }},
		{"slow network to a peer overlaps a slow local disk", "peer",
			"journal 80, replicate 99 two needed (queue 0, journal 2), replicate 100 one late",
			func(g *rig) { g.sync(0, 80); g.commit(99, 7, ack(2, 0, 99, 2)) }},
		{"a peer that is one commit behind", "peer",
			"replicate 5 two, replicate 98 one needed, replicate 99 two late",
			func(g *rig) { g.commit(-1, 6, ack(2, -90, 5, 0)); g.commit(99, 7, ack(1, 1, 99, 0)) }},
		{"another replica leads", "peer", "journal 2, replicate 99 one needed",
			func(g *rig) { g.leader(0, 1); g.sync(90, 92); g.commit(99, 7) }},
		{"an election", "election", "election 70, journal 2, replicate 99 one needed",
			func(g *rig) { g.leader(20, 0); g.leader(90, 1); g.sync(90, 92); g.commit(99, 7) }},
		{"an unfinished election", "election", "election 80", func(g *rig) { g.leader(20, 0) }},
		{"woken late, after another commit", "cpu", "replicate 3 one needed, replicate 90 two",
			func(g *rig) { g.commit(3, 7, ack(1, 0, 3, 0)); g.commit(95, 8, ack(2, 5, 95, 0)) }},
		{"nothing to wait for", "cpu", "", func(g *rig) { g.commit(-5, 7); g.sync(0, 99) }},
		{"more events than maxParts", "peer",
			strings.Repeat("journal 0, ", 6) + "replicate 99 one needed, replicate 100 two late", func(g *rig) {
				for i := range int64(500) {
					g.Synced(ms(1)+i, ms(1)+i+1)
				}
				g.commit(99, 7, ack(1, 0, 99, 0))
			}},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := newRig(t, "slow:100ms")
			g.fsync(0, 100, 7, c.log)
			closeNow(t, g.r)
			require.Equal(t, c.cause, attrs(g.rc.byName(t, "fuse.fsync"))["remora.waited_for"])
			require.Equal(t, c.parts, g.below(t, g.rc.byName(t, "commit")))
		})
	}
}

func TestPartsOfFastRequestsAreRateLimited(t *testing.T) {
	g := newRig(t, "every")
	for i := range int64(150) {
		g.fsync(i, i+1, uint64(i+1), func(g *rig) { g.sync(i, i+1); g.commit(i+1, uint64(i+1)) })
	}
	g.fsync(200, 210, 200, func(g *rig) { g.sync(200, 210) })
	g.fsync(1200, 1202, 201, func(g *rig) { g.sync(1200, 1202) })
	closeNow(t, g.r)
	got := map[string]int{}
	for _, s := range g.rc.spans {
		if s.Name == "commit" {
			leftOut, _ := attrs(s)["remora.commit.parts_left_out"].(int64)
			got[fmt.Sprintf("%s+%d", g.below(t, s), leftOut)]++
		}
	}
	require.Equal(t, map[string]int{"journal 1+0": 10, "+1": 140, "journal 10+0": 1, "journal 2+0": 1}, got)
}

// coldRead records a read that fetches 8 KiB from peer 2 until the time fetched and then reads the
// local disk until 100 ms.
func (g *rig) coldRead(t *testing.T, fetched int64) {
	io := g.at(0).Begin(telemetry.OpRead, 1, 42)
	io.SetCaller(812)
	io.ReadDisk() // too short to produce a span
	require.NoError(t, io.Fetch(t.Context(), 8192, func(ctx context.Context) error {
		g.at(fetched)
		telemetry.FetchedFrom(ctx, 2)
		return nil
	}))
	g.at(100)
	io.ReadDisk()
	io.End(0)
}

func TestColdRead(t *testing.T) {
	for cause, fetched := range map[string]int64{"fetch": 70, "disk": 30} {
		g := newRig(t, "every")
		g.coldRead(t, fetched)
		closeNow(t, g.r)
		read := g.rc.byName(t, "fuse.read")
		require.Subset(t, attrs(read), map[string]any{"remora.waited_for": cause, "remora.caller.pid": int64(812)})
		require.Equal(t, fmt.Sprintf("fetch %d two, disk %d", fetched, 100-fetched), g.below(t, read))
		require.EqualValues(t, 8192, attrs(g.rc.byName(t, "fetch"))["remora.io.size"])
	}
}

func TestReadFromBucket(t *testing.T) {
	g := newRig(t, "slow:50ms")
	var ahead *telemetry.Call
	// The first read is sampled out, together with its bucket request.
	for _, took := range []int64{10, 90} {
		io := g.at(0).Begin(telemetry.OpRead, 1, 42)
		require.NoError(t, io.Fetch(t.Context(), 8192, func(ctx context.Context) error {
			ahead = g.r.Client(ctx, "ahead")
			get := g.r.Client(ctx, "bucket.get")
			g.at(took)
			get.End(false)
			return nil
		}))
		io.End(0)
	}
	ahead.End(false)
	closeNow(t, g.r)
	read := g.rc.byName(t, "fuse.read")
	require.Equal(t, "bucket", attrs(read)["remora.waited_for"])
	require.Equal(t, "fetch 90 (bucket.get 90)", g.below(t, read))
	require.Empty(t, g.rc.byName(t, "ahead").ParentSpanId)
	require.Len(t, g.rc.spans, 4)
}

func TestSlowCommitLinksToItsRequests(t *testing.T) {
	rc := newReceiver(t)
	r, err := telemetry.New(telemetry.Config{Service: "s", Endpoint: rc.URL, FlushEvery: time.Hour, Timeout: time.Minute})
	require.NoError(t, err)
	v := r.Volume("v", telemetry.Sampling{})
	commit := v.Commit(ms(0), ms(50), 1, 1, 1, 1, nil)
	v.Begin(telemetry.OpRead, 1, 1).End(0)
	var waiters [][8]byte
	for range 11 {
		io := v.Begin(telemetry.OpFsync, 1, 1)
		waiters = append(waiters, io.Ref().SpanID())
		io.Link(commit)
		io.End(0)
	}
	closeNow(t, r)
	span := rc.byName(t, "group_commit")
	require.Len(t, span.Links, 8)
	require.EqualValues(t, 3, span.DroppedLinksCount)
	for i, link := range span.Links {
		require.Equal(t, waiters[i][:], link.SpanId)
	}
}
