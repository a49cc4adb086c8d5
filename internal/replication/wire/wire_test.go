package wire_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/members"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// source is a wire.Source of unencrypted records.
type source map[record.Name]wire.Payload

func (s source) Payload(n record.Name) (wire.Payload, error) {
	if p, ok := s[n]; ok {
		return p, nil
	}
	return wire.Payload{}, errors.New("record not found")
}

func bodyOf(e *wire.Encoder) []byte { return slices.Concat(e.Parts()...) }

// appendOf returns an append from replica 1 to replica 2, with the given number of records and of
// fresh blocks per record.
func appendOf(t testing.TB, records, blocks int) (*pb.Message, source) {
	m, s := &pb.Message{Type: pb.MsgApp, From: 1, To: 2, Term: 3, Index: 10, LogTerm: 2}, source{}
	for i := range records {
		name := record.Name{Epoch: 4, Incarnation: 5, Seq: record.Seq(i + 1)}
		r := &record.Record{Kind: record.Change, Name: name}
		r.Ops = []record.BlockOp{{Kind: record.WriteBlocks, Blob: 6, Count: uint32(blocks), Fresh: true,
			Data: bytes.Repeat([]byte{byte(i)}, blocks*record.BlockSize), Seals: make([]record.Seal, blocks)}}
		sealed, err := r.AppendMeta(nil, nil)
		require.NoError(t, err)
		s[name] = wire.Payload{Record: r, Sealed: sealed}
		data := consensus.Entry{Kind: r.Kind, Name: name}.Encode()
		m.Entries = append(m.Entries, pb.Entry{Index: uint64(11 + i), Term: 3, Data: data})
	}
	return m, s
}

// An append with a lot of content is split into several appends, each continuing the previous one.
func TestLargeAppendIsSplit(t *testing.T) {
	m, records := appendOf(t, 7, record.ChunkBlocks)
	var e wire.Encoder
	var frames []string
	for m != nil {
		var err error
		_, m, err = e.Raft(m, records)
		require.NoError(t, err)
		got, payloads, err := wire.Decoder{Self: 2}.Decode(wire.FrameRaft, 1, bodyOf(&e))
		require.NoError(t, err)
		frame := fmt.Sprintf("%d behind %d/%d", len(payloads), got.Raft.LogTerm, got.Raft.Index)
		frames = append(frames, frame)
		for _, p := range payloads {
			require.True(t, bytes.Equal(records[p.Record.Name].Record.Ops[0].Data, p.Record.Ops[0].Data))
			require.True(t, p.Record.Ops[0].Fresh)
		}
	}
	require.Equal(t, []string{"3 behind 2/10", "3 behind 3/13", "1 behind 3/16"}, frames)
}

func TestMissingRecord(t *testing.T) {
	m, _ := appendOf(t, 3, 1)
	_, two := appendOf(t, 2, 1)
	_, _, err := new(wire.Encoder).Raft(m, two)
	var missing *wire.MissingError
	require.ErrorAs(t, err, &missing)
	require.EqualValues(t, 13, missing.Index)
}

// If the salt needed to decrypt its records is unknown, an append still reaches Raft, without the
// entries. Raft's response then makes the leader resend earlier entries.
func TestAppendWithoutItsSalt(t *testing.T) {
	var e wire.Encoder
	_, _, err := e.Raft(appendOf(t, 2, 1))
	require.NoError(t, err)
	keys, err := seal.New(bytes.Repeat([]byte{1}, 32), "tenant")
	require.NoError(t, err)
	m, payloads, err := wire.Decoder{Self: 2, Keys: keys}.Decode(wire.FrameRaft, 1, bodyOf(&e))
	require.NoError(t, err)
	require.EqualValues(t, 10, m.Raft.Index)
	require.Empty(t, m.Raft.Entries)
	require.Empty(t, payloads)
}

// Records that a witness stores without decrypting them can be read back from its log unchanged.
func TestThroughAWitness(t *testing.T) {
	m, records := appendOf(t, 2, 1)
	var e wire.Encoder
	_, _, err := e.Raft(m, records)
	require.NoError(t, err)
	_, kept, err := wire.Decoder{Self: 2, Witness: true}.Decode(wire.FrameRaft, 1, bodyOf(&e))
	require.NoError(t, err)
	require.Empty(t, kept[1].Record.Ops)

	response, n, err := e.LogMessage(*m, source{kept[0].Record.Name: kept[0], kept[1].Record.Name: kept[1]})
	require.NoError(t, err)
	require.Equal(t, 2, n)
	body, err := wire.ReadLogMessage(bytes.NewReader(response))
	require.NoError(t, err)
	_, got, err := wire.Decoder{Self: 2}.Decode(wire.FrameRaft, 1, body)
	require.NoError(t, err)
	require.Equal(t, bytes.Repeat([]byte{1}, record.BlockSize), got[1].Record.Ops[0].Data)

	_, err = wire.ReadLogMessage(bytes.NewReader(response[:4]))
	require.ErrorIs(t, err, io.ErrUnexpectedEOF, "a truncated response must not look like a clean end")
}

// TestGolden checks the exact bytes that FORMAT.md specifies.
func TestGolden(t *testing.T) {
	is := func(want string, got []byte) {
		t.Helper()
		require.Equal(t, strings.ReplaceAll(want, " ", ""), hex.EncodeToString(got))
	}
	at := record.Acceptance{Epoch: 1, Incarnation: 2, Last: 3}
	const acceptance = "0100000000000000 02000000 0300000000000000"
	is("01"+acceptance, wire.EncodeAck(consensus.Ack{Leads: true, Tail: at}))
	is("06 0700000000000000 0800000000000000", wire.Request(wire.BulkLog, 7, 8))

	for want, r := range map[string]members.Report{
		"01 0200000000000000 0300000000000000 0400000000000000 0500000000000000": {
			Witness: true, Index: 2, Bytes: 3, Limit: 4, Laggard: 5},
		"00 0200000000000000 0300000000000000 0100000000000000 0000000000000000": {
			Index: 2, Applied: 3, Complete: true},
	} {
		is(want, wire.EncodeReport(r))
		got, err := wire.DecodeReport(wire.EncodeReport(r))
		require.NoError(t, err)
		require.Equal(t, r, got)
	}

	state := consensus.State{Index: 9, Term: 4, Acceptance: at,
		Members: &pb.ConfState{Voters: []uint64{7}}, Terms: []consensus.TermStart{{Index: 5, Term: 4}}}
	b, err := wire.EncodePosition(state)
	require.NoError(t, err)
	is("0400000000000000 04000000 08072800 01000000 0500000000000000 0400000000000000 0900000000000000"+
		acceptance, b)
	got, err := wire.ReadPosition(bytes.NewReader(b))
	require.NoError(t, err)
	require.Equal(t, state, got)

	heartbeat := &pb.Message{Type: pb.MsgHeartbeat, Context: []byte{0xff}}
	wire.AddRoom(heartbeat, wire.Room{Bytes: 1, Replica: 2})
	is("ff 0100000000000000 0200000000000000", heartbeat.Context)
	room, _ := wire.CutRoom(heartbeat)
	require.Equal(t, wire.Room{Bytes: 1, Replica: 2}, room)
	is("ff", heartbeat.Context)
}

// FuzzDecode checks that decoding never panics, and returns either a whole frame or nothing.
func FuzzDecode(f *testing.F) {
	var e wire.Encoder
	_, _, err := e.Raft(appendOf(f, 1, 1))
	require.NoError(f, err)
	f.Add(wire.FrameRaft, false, bodyOf(&e))
	f.Add(wire.FrameRaft, true, bodyOf(&e)[:200])
	f.Add(wire.FrameAck, true, wire.EncodeAck(consensus.Ack{}))
	f.Fuzz(func(t *testing.T, kind uint8, witness bool, body []byte) {
		_, _ = wire.DecodeReport(body)
		_, _ = wire.ReadPosition(bytes.NewReader(body))
		m, payloads, err := wire.Decoder{Self: 2, Witness: witness}.Decode(kind, 1, body)
		if err != nil {
			require.Zero(t, m)
			require.Empty(t, payloads)
		}
	})
}
