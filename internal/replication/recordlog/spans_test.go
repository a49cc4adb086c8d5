package recordlog

import (
	"encoding/hex"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/wire"
	"github.com/remora-storage/remora/telemetry"
)

func TestLateResponseGoesToItsOwnCommit(t *testing.T) {
	file := filepath.Join(t.TempDir(), "spans")
	r, err := telemetry.New(telemetry.Config{Service: "s", Endpoint: "file:" + file})
	require.NoError(t, err)
	s := spans{trace: r.Volume("v", telemetry.Sampling{}), flights: map[uint64][]flight{}}
	for index := range uint64(3) {
		s.sent(7, &pb.Message{Type: pb.MsgApp, Entries: []pb.Entry{{Index: 1 + index}}})
	}
	var commits [3][8]byte
	for i := range commits {
		var it Item
		it.Index = record.Index(1 + i)
		s.committed([]Item{it}, accepted{bytes: 1}, false)
		commits[i] = s.newest.SpanID()
	}
	s.responded(&pb.Message{Type: pb.MsgAppResp, From: 7, Index: 2}, 3)
	require.NoError(t, r.Close(t.Context()))
	exported, err := os.ReadFile(file)
	require.NoError(t, err)
	second := hex.EncodeToString(commits[1][:])
	require.Contains(t, string(exported), `"parentSpanId":"`+second+`","name":"replicate"`)
}

func TestSyncTimesFitIntoTheRoundTrip(t *testing.T) {
	const start, end = 100, 200
	for since, want := range map[int64][2]int64{70: {30, 100}, 140: {0, 60}} {
		responses := []consensus.Message{{Raft: &pb.Message{Type: pb.MsgAppResp}}}
		addSyncTimes(responses, since, start, end)
		waited, synced := wire.SyncTimes(responses[0].Raft)
		require.Equal(t, want, [2]int64{waited, synced}, "a write at %d", since)
	}
}
