package pack

import (
	"bytes"
	"encoding/binary"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
)

var sampleTime = time.Unix(1_700_000_000, 5).UTC()

// written returns a record that writes one block, in two forms: encrypted as in the volume's log,
// and decrypted as in a segment.
func written(t testing.TB, seq record.Seq) (sealed, bare *record.Record) {
	k := keys(t, 1)
	require.NoError(t, k.Learn(6, owner.Salt))
	with := func(s record.Seal, data []byte) *record.Record {
		name := record.Name{Epoch: 5, Incarnation: 6, Seq: seq}
		return &record.Record{Kind: record.Change, Name: name, Time: 77,
			Muts: []record.Mutation{{Key: []byte("k"), Value: []byte("v")}},
			Ops:  []record.BlockOp{{Kind: record.WriteBlocks, Blob: 3, Count: 1, Seals: []record.Seal{s}, Data: data}}}
	}
	name, plain := record.Seal{Incarnation: 6, Seq: seq, N: 1, Origin: 3}, bytes.Repeat([]byte("data"), 1024)
	s, stored := name, make([]byte, record.BlockSize)
	require.NoError(t, k.Block(&s, stored, plain))
	name.CRC = s.CRC
	return with(s, stored), with(name, plain)
}

func sampleSegment(t testing.TB, records int) (b []byte, want []*record.Record) {
	k := keys(t, 1)
	require.NoError(t, k.Learn(6, owner.Salt))
	w, err := NewSegmentWriter(volume.Segment(5, 0), 10, k, random(6))
	require.NoError(t, err)
	for i := range record.Seq(records) {
		sealed, bare := written(t, 11+i)
		sealed.Ops[0].Data[0]++
		require.Error(t, w.Add(sealed), "record corrupted in memory")
		sealed.Ops[0].Data[0]--
		require.NoError(t, w.Add(sealed))
		require.Error(t, w.Add(sealed), "record out of sequence")
		want = append(want, bare)
	}
	b, _ = w.Close(sampleTime)
	return b, want
}

func requireSegment(t *testing.T, b []byte, want []*record.Record) {
	summary := Summary{10, 10 + record.Seq(len(want)), sampleTime, len(b)}
	got, err := OpenSummary(volume.Segment(5, 0), bytes.Clone(b[:SegmentHead]), keys(t, 1))
	require.NoError(t, err)
	require.Equal(t, summary, got)
	_, err = ReadSegment(volume.Segment(5, 0), b, keys(t, 1), func(records []*record.Record) error {
		require.Equal(t, want[:len(records)], records)
		want = want[len(records):]
		return nil
	})
	require.NoError(t, err)
	require.Empty(t, want)
}

func TestSegment(t *testing.T) {
	for _, records := range []int{0, 300} {
		b, want := sampleSegment(t, records)
		require.LessOrEqual(t, len(b), SegmentHead+50*records)
		requireSegment(t, b, want)
	}
	b, want := sampleSegment(t, 2)
	if *update {
		require.NoError(t, os.WriteFile("testdata/segment", b, 0o644))
	}
	golden, err := os.ReadFile("testdata/segment")
	require.NoError(t, err)
	requireSegment(t, golden, want)
}

func TestCorruptSegmentIsRejected(t *testing.T) {
	whole, _ := sampleSegment(t, 2)
	read := func(n uint32, b []byte) error {
		_, err := ReadSegment(volume.Segment(5, n), bytes.Clone(b), keys(t, 1),
			func([]*record.Record) error { return nil })
		return err
	}
	require.ErrorIs(t, read(1, whole), ErrDamaged)
	for i := range whole {
		require.ErrorIs(t, read(0, whole[:i]), ErrDamaged)
		whole[i] ^= 1
		require.Error(t, read(0, whole), "byte %d", i)
		whole[i] ^= 1
	}
}

// TestNoNonceTwice checks that the same plaintext never produces the same ciphertext, either within
// an object or in two objects with the same name.
func TestNoNonceTwice(t *testing.T) {
	salts, k, noise := random(1), keys(t, 1), make([]byte, 256)
	_, _ = salts.Read(noise)
	var all bytes.Buffer
	for range 2 {
		var out bytes.Buffer
		p, err := NewWriter(&out, "x", k, salts)
		require.NoError(t, err)
		s, err := NewSegmentWriter("x", 0, k, salts)
		require.NoError(t, err)
		for range 2 {
			_, err = p.Page(noise)
			require.NoError(t, err)
			s.plain = bytes.Clone(noise)
			s.flush()
		}
		b, _ := s.Close(sampleTime)
		all.Write(append(out.Bytes()[HeadSize:], b[HeadSize:]...))
	}
	for b := all.Bytes(); len(b) > 16; b = b[1:] {
		require.False(t, bytes.Contains(b[1:], b[:16]), "a key stream is used twice")
	}
}

func FuzzDecodeRecords(f *testing.F) {
	_, r := written(f, 1)
	b, err := r.Encode(nil)
	require.NoError(f, err)
	f.Add(append(binary.LittleEndian.AppendUint32(nil, uint32(len(b))), b...))
	f.Fuzz(func(t *testing.T, b []byte) {
		records, err := decodeRecords(b, 0)
		if err != nil {
			require.ErrorIs(t, err, ErrDamaged)
			return
		}
		size := 0
		for i, r := range records {
			require.EqualValues(t, i+1, r.Name.Seq)
			encoded, err := r.Encode(nil)
			require.NoError(t, err)
			size += 4 + len(encoded)
		}
		require.Len(t, b, size)
	})
}
