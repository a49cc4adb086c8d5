package sealfile

import (
	"bytes"
	"encoding/hex"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/faultfs"
)

const (
	goldenEntry = "8e7214d7e1891fb615433463c49ff80705000000000000000000000000000006"
	goldenSum   = 0xba7e7d1a32a36290
)

var at = Location{Blob: 7, Slot: 3}

func create(t testing.TB) *File {
	keys, err := seal.New(bytes.Repeat([]byte{1}, seal.KeySize), "tenant")
	require.NoError(t, err)
	f, err := Open(faultfs.New(rand.New(rand.NewPCG(1, 1))), "", keys)
	require.NoError(t, err)
	require.NoError(t, f.Create())
	return f
}

// sample returns a group whose second block has a seal.
func sample(group int) *Group {
	g := new(Group)
	g.Seals[1] = record.Seal{Incarnation: 2, Seq: 1<<48 - 3, N: 4, Tag: [16]byte{5, 15: 6}, CRC: 8,
		Origin: at.Blob, Block: uint32(group*GroupSeals + 1), Flags: record.Sealed}
	return g
}

func TestFormat(t *testing.T) {
	const group = 17
	f, x := create(t), Index{}
	f.Put(at, &x, group, sample(group))
	require.NoError(t, f.WriteOut())
	entry := make([]byte, entryBytes)
	require.NoError(t, f.readAt(entry, 3*8192+(group*8+1)*32, false))
	require.Equal(t, goldenEntry, hex.EncodeToString(entry))
	require.Equal(t, Index{Groups: 1 << group, Sums: [BlobPages]uint64{1: goldenSum}}, x)

	var got [BlobGroups]*Group
	require.NoError(t, f.Read(at, x, AllGroups, &got))
	require.Equal(t, sample(group).Seals, got[group].Seals)
	x.Remove(group, got[group])
	require.Zero(t, x)
}

func TestOnlySealsOfTheirOwnPositionFit(t *testing.T) {
	f := create(t)
	require.True(t, f.Fits(at.Blob, 2, sample(2)))
	require.False(t, f.Fits(at.Blob+1, 2, sample(2)))
	require.False(t, f.Fits(at.Blob, 3, sample(2)))
	unencrypted := sample(2)
	unencrypted.Seals[1].Flags = 0
	require.False(t, f.Fits(at.Blob, 2, unencrypted))
}

// FuzzRead overwrites part of a page. Read must reject every change to a group that the index has.
func FuzzRead(f *testing.F) {
	f.Add([]byte{1}, uint16(33))
	f.Add([]byte{1, 2}, uint16(groupBytes))
	f.Fuzz(func(t *testing.T, data []byte, off uint16) {
		file, x := create(t), Index{}
		file.Put(at, &x, 0, sample(0))
		require.NoError(t, file.WriteOut())
		var before, after encodedGroup
		require.NoError(t, file.readAt(before[:], at.page(0).offset(), false))
		require.NoError(t, file.writeAt(file.file, data, at.page(0).offset()+int64(off%pageBytes)))
		require.NoError(t, file.readAt(after[:], at.page(0).offset(), false))
		if err := file.Read(at, x, AllGroups, new([BlobGroups]*Group)); before == after {
			require.NoError(t, err)
		} else {
			require.ErrorIs(t, err, ErrMismatch)
		}
	})
}
