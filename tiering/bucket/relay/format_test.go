package relay

import (
	"encoding/json"
	"errors"
	"net/http/httptest"
	"path"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/golden"
	"github.com/remora-storage/remora/tiering/bucket"
)

var requests = golden.Samples{
	"put>":    request{Op: "put", Class: "backed", Key: "v/1", Same: "e1", Length: 4096, CRC32C: 7},
	"get>":    request{Op: "get", Class: "backed", Key: "v/1", Same: "e2", Offset: 512, Length: 1024},
	"head>":   request{Op: "head", Class: "backed", Key: "v/1"},
	"delete>": request{Op: "delete", Class: "backed", Key: "v/1"},
}

var info = bucket.Info{Size: 4096, ETag: "e2", CRC32C: 7, Summed: true}

// responseTo returns the header with which a keeper sends a result.
func responseTo(info bucket.Info, err error) string {
	w := httptest.NewRecorder()
	(&Server{Observe: func(_, _ string) {}}).respond(w, "shop", response{Info: info}, nil, err)
	return w.Header().Get(header)
}

func TestGoldenMessages(t *testing.T) {
	got := requests.Encode(t)
	got["ok<"] = responseTo(info, nil)
	got["other<"] = responseTo(bucket.Info{}, errors.New("unexpected"))
	for kind, err := range kinds() {
		got[kind+"<"] = responseTo(bucket.Info{}, err)
	}
	golden.Check(t, got)
}

func TestReleasedMessages(t *testing.T) {
	released := golden.Released(t)
	for name, want := range requests {
		got, valid := decodeRequest(released[name])
		require.True(t, valid, name)
		require.Equal(t, want, got)
	}
	require.Equal(t, response{Info: info}, golden.Decode[response](t, released, "ok<"))
	for name := range released {
		if strings.HasSuffix(name, "<") && name != "ok<" && name != "other<" {
			a := golden.Decode[response](t, released, name)
			require.EqualError(t, errors.Unwrap(a.err()), a.Error, "the kind selects the error of package bucket")
		}
	}
}

func FuzzRequest(f *testing.F) {
	golden.Seed(f)
	f.Add([]byte(`{"op":"get","key":"v/../../bank/v"}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		r, valid := decodeRequest(string(text))
		if valid {
			key := "tenant/shop/" + r.Key
			require.Equal(t, key, path.Clean(key))
			require.GreaterOrEqual(t, min(r.Offset, r.Length), int64(0))
		}
	})
}

func FuzzResponse(f *testing.F) {
	golden.Seed(f)
	f.Fuzz(func(t *testing.T, text []byte) {
		var a response
		if json.Unmarshal(text, &a) == nil {
			require.Equal(t, a.Error != "" && a.Kind == "no_room", errors.Is(a.err(), bucket.ErrNoRoom))
		}
	})
}
