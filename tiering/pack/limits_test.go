package pack

import (
	"crypto/rand"
	"encoding/json"
	"math"
	"runtime"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/readbudget"
)

// forged returns an object with any JSON text, as a compromised sidecar could write it.
func forged(t *testing.T, magic [4]byte, text string) []byte {
	head, s, err := newSealer("object", magic, nil, rand.Reader)
	require.NoError(t, err)
	return s.seal(head, frameDocument, 0, []byte(text))
}

func TestLongListsAreRefusedBeforeTheyAreDecoded(t *testing.T) {
	list := "[" + strings.Repeat("{},", readbudget.MaxEntries) + "{}]"
	catalog, manifest := forged(t, catalogueMagic, `{"garbage":`+list+`}`), forged(t, manifestMagic, `{"packs":`+list+`}`)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, errCatalog := OpenCatalogue("object", catalog, nil)
	_, errManifest := OpenManifest("object", manifest, nil)
	runtime.ReadMemStats(&after)
	require.ErrorIs(t, errCatalog, ErrDamaged)
	require.ErrorIs(t, errManifest, ErrDamaged)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(8*len(list)))
}

func TestLongRangesAreRefused(t *testing.T) {
	packs, segments := Range{Upload: 1, End: math.MaxUint32}, Segments{Epoch: 1, End: math.MaxUint32}
	many := &Catalogue{Numbers: 1}
	for range 1000 {
		many.Garbage = append(many.Garbage, Garbage{Packs: Range{Upload: 1, End: 1 << 20}})
	}
	for name, c := range map[string]*Catalogue{
		"held packs":       {Numbers: 1, Packs: []Held{{packs, 1}}},
		"held segments":    {Shipping: Shipping{Held: segments}},
		"a base's log":     {Numbers: 1, Snapshots: []Snapshot{{Number: 1, Phase: Stored, Log: Log{Segments: segments, Stored: 1}}}},
		"garbage packs":    {Numbers: 1, Garbage: []Garbage{{Packs: packs}}},
		"garbage segments": {Garbage: []Garbage{{Segments: segments}}},
		"many ranges":      many,
	} {
		text, err := json.Marshal(c)
		require.NoError(t, err)
		_, err = OpenCatalogue("object", forged(t, catalogueMagic, string(text)), nil)
		require.ErrorIs(t, err, ErrDamaged, name)
	}
}

// TestLimitsAdmitWhatWritersProduce fills the largest document that a writer accepts with the shortest
// entries of each list.
func TestLimitsAdmitWhatWritersProduce(t *testing.T) {
	at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, list := range []struct {
		shortest any
		entries  int // including those of nested lists
		size     uintptr
	}{
		{Snapshot{Number: 1, Phase: Stored, Time: at}, 1, unsafe.Sizeof(Snapshot{})},
		{Pin{ID: "a", Until: at}, 1, unsafe.Sizeof(Pin{})},
		{AbandonedLog{}, 1, unsafe.Sizeof(AbandonedLog{})},
		{Held{}, 1, unsafe.Sizeof(Held{})},
		{Garbage{Manifest: 1, Since: at}, 1, unsafe.Sizeof(Garbage{})},
		{Info{Size: HeadSize, Head: make([]byte, HeadSize), Chunks: Chunks{First: [2]uint64{1}}}, 5, unsafe.Sizeof(Info{})},
		{Page{First: []byte{1}, Hash: make([]byte, HashSize)}, 1, unsafe.Sizeof(Page{})},
	} {
		text, err := json.Marshal(list.shortest)
		require.NoError(t, err)
		require.Less(t, MaxDocument/2/(len(text)+1)*list.entries, readbudget.MaxEntries, "%s", text)
		require.LessOrEqual(t, int(list.size), readbudget.EntryBytes, "%T", list.shortest)
	}

	// 100 TiB of packs, as much garbage, and a year of one segment per second.
	const packs, segments = 100 << 40 / Target, 365 * 24 * 3600
	log := Segments{Epoch: 1, End: segments}
	c := &Catalogue{Numbers: 2, Packs: []Held{{Range{Upload: 2, End: packs}, 2}}, Shipping: Shipping{Held: log},
		Snapshots: []Snapshot{{Number: 2, Phase: Stored, Log: Log{Segments: log, Stored: 1}}},
		Garbage:   []Garbage{{Packs: Range{Upload: 1, End: packs}}}}
	b, err := c.Seal("object", nil, rand.Reader)
	require.NoError(t, err)
	_, err = OpenCatalogue("object", b, nil)
	require.NoError(t, err)
}
