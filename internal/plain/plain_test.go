package plain

import (
	"encoding/json"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const hostile = "a\x1b[2J\r\b\x7f\u009b\u0085\u202e\u2066\u2028\x00\n\tgrün 語 🐟"

func TestWriterEscapesHoweverTheStreamIsSplit(t *testing.T) {
	const text = hostile + "\x9b\xe2\x80\n"
	const want = `a\u001b[2J\u000d\u0008\u007f\u009b\u0085\u202e\u2066\u2028\u0000` + "\n\tgrün 語 🐟" + `\x9b\xe2\x80` + "\n"
	for size := 1; size <= len(text); size++ {
		var out strings.Builder
		w := NewWriter(&out)
		for i := 0; i < len(text); i += size {
			_, err := io.WriteString(w, text[i:min(i+size, len(text))])
			require.NoError(t, err)
		}
		require.Equal(t, want, out.String(), "writes of %d bytes", size)
	}
}

func TestJSONKeepsItsMeaning(t *testing.T) {
	var out strings.Builder
	want, got := []string{hostile, "\\\u009b"}, []string{}
	require.NoError(t, json.NewEncoder(NewWriter(&out)).Encode(want))
	require.NotContains(t, out.String(), "\u009b")
	require.NoError(t, json.Unmarshal([]byte(out.String()), &got))
	require.Equal(t, want, got)
}

func TestArgumentsStayInTheirLineAndColumn(t *testing.T) {
	var out strings.Builder
	_, err := Fprintf(&out, "%-4s|\t%v\t%.1f %[1]q\n", "a\tb", errors.New("c\nfix: \x1b"), 0.25)
	require.NoError(t, err)
	require.Equal(t, "a b |\tc fix: \\u001b\t0.2 \"a\\tb\"\n", out.String())
}
