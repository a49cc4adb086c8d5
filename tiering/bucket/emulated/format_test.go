package emulated

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	second = "000000000000000200000000000000ab"
	third  = "0000000000000003ffffffffffffffff"
)

func goldenEntries() map[string]entry {
	b2, b3 := ballot{2, 0xab}, ballot{3, 1<<64 - 1}
	return map[string]entry{
		second + ".propose":                           {b2, propose, version{}},
		third + ".accept." + second + "-310-00c0ffee": {b3, accept, version{ballot: b2, size: 310, crc32c: 0xc0ffee}},
		third + ".commit." + third + "-deleted":       {b3, commit, version{ballot: b3, deleted: true}},
	}
}

func TestGoldenEntries(t *testing.T) {
	for name, want := range goldenEntries() {
		require.Equal(t, name, want.String())
		got, ok := parseEntry(name)
		require.True(t, ok)
		require.Equal(t, want, got)
	}
	for _, name := range []string{"", second + ".propose.partial", second + ".commit", second[1:] + ".propose",
		third + ".accept." + second + "-0310-00c0ffee"} {
		_, ok := parseEntry(name)
		require.False(t, ok, name)
	}
}

func TestGoldenStubs(t *testing.T) {
	const text = `{"version":128,"remora":"the content is in the directory KEY.versions, format 1"}` + "\nc22aebc5"
	zeros := strings.Repeat("00", 43)
	for key, header := range map[string]string{
		"v/uid/catalogue": "524d434180" + zeros, "key/0123456789abcdef": "524d505480" + zeros,
		"inventory/catalogue": "", "v/uid/key/0123456789abcdef": "",
	} {
		for _, prefix := range []string{"", "tenant/v/", "tenant/key/"} {
			require.Equal(t, header+hex.EncodeToString([]byte(text)), hex.EncodeToString(stub(prefix+key)), prefix+key)
		}
	}
}

// FuzzEntry checks that each entry has exactly one name, because a prune deletes entries by name.
func FuzzEntry(f *testing.F) {
	for name := range goldenEntries() {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if e, ok := parseEntry(name); ok {
			require.Equal(t, name, e.String())
			require.GreaterOrEqual(t, e.version.size, int64(0))
			require.NotContains(t, name, "/")
		}
	})
}
