package recordlog

import (
	"encoding/hex"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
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
