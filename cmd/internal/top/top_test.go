package top_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cmd/internal/top"
	"github.com/remora-storage/remora/telemetry"
)

// pods implements top.Sidecars with two pods: db-0 has a real recorder, and db-1 is down.
type pods struct {
	mux *http.ServeMux
	v   *telemetry.VolumeRecorder
	now int64
	seq uint64
}

func (p *pods) Pods(context.Context) ([]string, error) { return []string{"db-0", "db-1"}, nil }

func (p *pods) Get(_ context.Context, pod, path string) ([]byte, error) {
	if pod == "db-1" {
		return nil, errors.New("connection refused")
	}
	w := httptest.NewRecorder()
	p.mux.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
	return w.Body.Bytes(), nil
}

func (p *pods) start(t *testing.T) *pods {
	r, err := telemetry.New(telemetry.Config{Service: "s", Now: func() int64 { return p.now },
		Nodes: func(string) map[uint64]string { return map[uint64]string{1: "node-1", 2: "node-2"} }})
	require.NoError(t, err)
	p.v, p.mux = r.Volume("data-db-0", telemetry.Sampling{}), http.NewServeMux()
	p.v.SetGroup(9, 9, []uint64{9, 1, 2})
	p.mux.HandleFunc("/activity", r.ServeActivity)
	p.mux.HandleFunc("/traces", r.ServeTraces)
	return p
}

func (p *pods) begin(op telemetry.Op) *telemetry.IO {
	io := p.v.Begin(op, 1, 42)
	io.SetCaller(812)
	return io
}

// fsync records an fsync that waits for a peer. The peer's disk accounts for 2 ms of the duration.
func (p *pods) fsync(peer uint64, took time.Duration) {
	io, start := p.begin(telemetry.OpFsync), p.now
	p.now, p.seq = p.now+int64(took), p.seq+1
	commit := p.v.Commit(start, p.now, 1, 1, p.seq, p.seq, nil)
	p.v.Part(commit, telemetry.Part{Peer: peer, Start: start, End: p.now, Synced: 2e6})
	io.Committed(start, p.seq, commit)
	io.End(0)
}

func TestTop(t *testing.T) {
	p := new(pods).start(t)
	view := top.Top{Sidecars: p}
	sample := func() string {
		r, err := view.Sample(t.Context())
		require.NoError(t, err)
		return r.String()
	}
	for range 1000 {
		p.fsync(2, 3*time.Millisecond)
	}
	p.begin(telemetry.OpWrite).End(int32(syscall.ENOSPC))
	p.begin(telemetry.OpLookup).End(int32(syscall.ENOENT))
	require.Contains(t, sample(), "waits for: peer_disk 100%\n"+
		"  ! the volume or one of its disks is full: writes fail with ENOSPC\n  failed with ENOSPC: 1\n  fsync ")
	p.now += 40e9
	require.Contains(t, sample(), "data-db-0 (pod db-0)  idle\n")

	defer p.begin(telemetry.OpRead).End(0)
	p.fsync(1, 2*time.Second)
	require.Equal(t, `pod db-1 is not responding: connection refused
data-db-0 (pod db-0)  waits for: peer 100%
  ! a request hangs: read, for 2s
  ! requests wait for a response from a peer
  ! the network to node-1, or the peer there, is slow: a response takes about 1.57s
  in flight: 1, the oldest for 2s: read of pid 812
  fsync            0.5/s  p50 1.57s   p99 2.09s   usual p99 4.08ms
  directory unknown: 0.5/s, p99 2.09s, read 0 B/s, written 0 B/s
  peer on node-1: replicate p99 2.09s, its disk 2.04ms
  peer on node-2: last response 42s ago

slowest of the last 30s:
  00:00:43.000Z data-db-0 fsync 2s waited_for=peer inode=42 pid=812
`, sample())

	p.start(t).fsync(1, time.Second)
	require.Contains(t, sample(), "\n  fsync            1.0/s", "a new sidecar counts from 0")
	p.v.SetClaim("files")
	require.Contains(t, sample(), "data-db-0 (claim files, pod db-0)")
}

func TestFollower(t *testing.T) {
	p := new(pods).start(t)
	f := top.Follower{Sidecars: p, AtLeast: 10 * time.Millisecond}
	next := func() (text string) {
		requests, unanswered, err := f.Next(t.Context())
		require.NoError(t, err)
		require.Contains(t, unanswered, "db-1")
		for _, q := range requests {
			text += q.String()
		}
		return text
	}
	p.fsync(1, 3*time.Millisecond)
	p.fsync(1, time.Second)
	require.Equal(t, `00:00:00.003Z data-db-0 fsync 1s waited_for=peer inode=42 pid=812
    commit 1s
      replicate 1s node=node-1 needed
        queue 0s
        journal 2ms
      replicate 1s node=node-2 late
`, next())
	p.begin(telemetry.OpWrite).End(int32(syscall.EIO))
	require.Equal(t, "00:00:01.003Z data-db-0 write 0s error=EIO waited_for=cpu inode=42 pid=812\n", next())
	require.Empty(t, next())
}

// TestFindings checks that a slow or silent peer on node-2 is reported even though the peer on
// node-1 keeps requests fast.
func TestFindings(t *testing.T) {
	for cause, answer := range map[string]telemetry.Part{
		"":            {Peer: 2, Start: -3e6, Synced: 2e6},
		"peer":        {Peer: 2, Start: -100e6, Synced: 2e6},
		"peer_disk":   {Peer: 2, Start: -100e6, Synced: 90e6},
		"peer_silent": {},
	} {
		p := new(pods).start(t)
		p.fsync(2, time.Millisecond)
		view := top.Top{Sidecars: p}
		_, err := view.Sample(t.Context())
		require.NoError(t, err)
		for range 500 {
			p.fsync(1, 3*time.Millisecond)
			late := answer
			late.Start, late.End = p.now+answer.Start, p.now
			p.v.Part(p.v.Commit(p.now, p.now, 1, 1, p.seq, p.seq, nil), late)
		}
		r, err := view.Sample(t.Context())
		require.NoError(t, err)
		found := ""
		for _, f := range r.Volumes[0].Findings {
			found += f.Cause
			require.Equal(t, "node-2", f.Node)
		}
		require.Equal(t, cause, found)
	}
}

func TestAHangNamesTheBucket(t *testing.T) {
	p := new(pods).start(t)
	io := p.begin(telemetry.OpRead)
	defer io.End(0)
	require.NoError(t, io.Fetch(t.Context(), 1, func(ctx context.Context) error {
		telemetry.FetchedFromBucket(ctx)
		p.now += 13e9
		r, err := (&top.Top{Sidecars: p}).Sample(ctx)
		require.Contains(t, r.String(), "! a request hangs: read, for 13s; reads wait for the bucket\n")
		return err
	}))
}

func TestSmallFilesSuggestABlockBackedVolume(t *testing.T) {
	for name, c := range map[string]struct {
		each              time.Duration
		synced, suggested bool
	}{
		"a build":      {time.Millisecond, false, true},
		"a mail queue": {time.Millisecond, true, false},
		"a few files":  {10 * time.Millisecond, false, false},
	} {
		p := new(pods).start(t)
		for range 1000 {
			p.begin(telemetry.OpCreate).End(0)
			if p.now += int64(c.each); c.synced {
				p.begin(telemetry.OpFsync).End(0)
			}
		}
		r, err := (&top.Top{Sidecars: p}).Sample(t.Context())
		require.NoError(t, err)
		require.Equal(t, c.suggested, strings.Contains(r.String(), "remora-block"), name)
	}
}

func TestSmallWritesSuggestABlockBackedVolume(t *testing.T) {
	for name, c := range map[string]struct {
		bytes             int
		each              time.Duration
		synced, suggested bool
	}{
		"a log":        {800, 100 * time.Microsecond, false, true},
		"a synced log": {800, 100 * time.Microsecond, true, false},
		"a quiet log":  {800, 10 * time.Millisecond, false, false},
		"whole blocks": {4096, 100 * time.Microsecond, false, false},
	} {
		p := new(pods).start(t)
		for range 1000 {
			io := p.begin(telemetry.OpWrite)
			io.SetRange(0, c.bytes)
			p.now += int64(c.each)
			if io.End(0); c.synced {
				p.begin(telemetry.OpFsync).End(0)
			}
		}
		r, err := (&top.Top{Sidecars: p}).Sample(t.Context())
		require.NoError(t, err)
		require.Equal(t, c.suggested, strings.Contains(r.String(), "remora-block"), name)
	}
}
