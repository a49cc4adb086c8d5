package store

import (
	"encoding/hex"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
)

const (
	goldenUndo = "524d5531d18e0544" + "03000000" + "04030201" + "0100" + "0500" + "06000000" + "0700000000000000" +
		"0200" + "0800" + "09000000" + "0700000000000000" + "0300" + "0001" + "06000000" + "0700000000000000"
	goldenHeader = "RMF1\x02\x76\xb5\xce" +
		`{"name":"a","time":"1970-01-01T00:00:01Z","index":2,"change":{"Epoch":3,"Seq":4},"lastBlob":5}`
)

func TestFrozenFormat(t *testing.T) {
	b := &undoBatch{[]undo{{undoBlock, 5, 6, 7}, {undoEvicted, 8, 9, 7}, {undoSlot, 256, 6, 7}}, 0x01020304}
	head := make([]byte, undoHeadBytes(3))
	b.put(head)
	require.Equal(t, goldenUndo, hex.EncodeToString(head[:64]))
	require.Equal(t, b, decodeUndoBatch(head))
	require.Equal(t, 8192, b.size())

	h := frozenHeader{Label{Name: "a", Time: time.Unix(1, 0).UTC()}, 2, meta.Change{Epoch: 3, Seq: 4}, 5}
	encoded, err := h.encode()
	require.NoError(t, err)
	require.Equal(t, goldenHeader, string(encoded))
}

func FuzzFrozen(f *testing.F) {
	head, _ := hex.DecodeString(goldenUndo)
	f.Add(head)
	f.Add([]byte(goldenHeader))
	f.Fuzz(func(_ *testing.T, b []byte) {
		_ = new(frozenHeader).decode(b)
		if batch := decodeUndoBatch(b); batch != nil {
			newUndoLog().index(batch)
		}
	})
}
