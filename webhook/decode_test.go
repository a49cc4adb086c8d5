package webhook

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
)

// TestEncodings checks that a manifest gives the same result in UTF-16 with a byte order mark,
// which PowerShell's > writes.
func TestEncodings(t *testing.T) {
	in, err := os.ReadFile("testdata/statefulset/in.yaml")
	require.NoError(t, err)
	in = append([]byte("# Größe, 大きさ, 🐟\n"), in...)
	want, err := Inject([]File{{"in", in}}, Options{Mode: Node})
	require.NoError(t, err)
	for _, e := range []encoding.Encoding{
		unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), unicode.UTF16(unicode.BigEndian, unicode.UseBOM),
	} {
		data, err := e.NewEncoder().Bytes(in)
		require.NoError(t, err)
		require.NotEqual(t, in, data)
		out, err := Inject([]File{{"in", data}}, Options{Mode: Node})
		require.NoError(t, err, "%v", e)
		require.Equal(t, string(want.Files[0].Data), string(out.Files[0].Data), "%v", e)
	}

	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes([]byte("a: ü\n"))
	require.NoError(t, err)
	out, err := Inject([]File{{"a", wide}, {"in", in}}, Options{Mode: Node})
	require.NoError(t, err)
	require.Equal(t, wide, out.Files[0].Data, "a file without pods changed")
	require.Equal(t, "a: ü\n---\n"+string(want.Files[0].Data), string(Join(out.Files)))
}

// TestCodePage checks that a file in a Windows code page is rejected with the position of the
// offending document.
func TestCodePage(t *testing.T) {
	_, err := Inject([]File{{"in", []byte("a: b\n---\n# fine\na: b\nb: Gr\xf6\xdfe\n")}}, Options{Mode: Node})
	require.ErrorContains(t, err, "document 2 (line 4)")
	require.ErrorContains(t, err, "save the file as UTF-8")
}
