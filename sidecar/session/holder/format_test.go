package holder

import (
	"context"
	"encoding/json"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/internal/golden"
)

var samples = golden.Samples{
	"attach>":   request{Op: "attach", Volume: "data", Requests: true},
	"fresh<":    response{Session: "5f", State: Fresh},
	"syncfs>":   request{Op: "attach", Volume: "data", Requests: true, Syncfs: true},
	"syncfs<":   response{Session: "5f", State: Fresh, Syncfs: true},
	"direct<":   response{Session: "5f", State: Fresh, DirectWrites: true},
	"adopted<":  response{Session: "5f", State: Ready, Init: []byte("in"), Reply: []byte("out"), Requests: true},
	"init>":     request{Op: "init", Init: []byte("in"), Reply: []byte("out")},
	"requests>": request{Op: "requests"},
	"ready>":    request{Op: "ready"},
	"lost>":     request{Op: "lost"},
	"offer>":    request{Op: "offer", Volume: "data", Session: "5f", Init: []byte("in"), Reply: []byte("out"), Requests: true},
	"ok<":       response{OK: true},
	"disk>":     request{Op: "disk", Volume: "data", Session: "5f", Disk: block.Request{Op: block.Mount, FSType: "ext4", Size: 1 << 30}},
	"disk<":     diskResponse{},
	"failure<":  diskResponse{&block.Error{Reason: block.Busy, Message: "in use"}},
	"usage>":    request{Op: "usage", Volume: "data", Session: "5f"},
	"usage<":    block.Usage{Bytes: 4096, UsedBytes: 1024, Inodes: 16, UsedInodes: 2},
	"rejected<": rejection(Reject(CodeUnknownVolume, "unknown volume")),
}

func TestGoldenMessages(t *testing.T) { golden.Check(t, samples.Encode(t)) }

func TestReleasedMessages(t *testing.T) {
	released := golden.Released(t)
	samples.CheckDecoding(t, released)
	var refused *RefusedError
	require.ErrorAs(t, golden.Decode[response](t, released, "rejected<").err(), &refused)
	require.Equal(t, "unknown volume", refused.Why)
}

func TestRejectionsCarryACode(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	l, err := Listen(path)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var serving sync.WaitGroup
	defer serving.Wait()
	defer cancel()
	serving.Go(func() { assert.NoError(t, NewServer(Config{Log: slog.New(slog.DiscardHandler)}).Serve(ctx, l)) })
	for line, want := range map[string]Code{
		`{"op":"attach","volume":"other"}`: CodeUnknownVolume,
		`{"op":"ready"}`:                   CodeInvalid,
		`{"op":7}`:                         CodeInvalid,
		`{"op":"newer"}`:                   CodeUnsupported,
	} {
		var refused *RefusedError
		require.ErrorAs(t, Call(ctx, path, json.RawMessage(line), &response{}), &refused, line)
		require.Equal(t, want, refused.Code, line)
	}
}

func FuzzRequest(f *testing.F) {
	golden.Seed(f)
	f.Fuzz(func(t *testing.T, text []byte) {
		r, err := decodeRequest(text)
		if err != nil {
			require.Equal(t, CodeInvalid, rejection(err).Code)
			return
		}
		// Without mounts, the server must reject every request before it uses the connection.
		require.Error(t, NewServer(Config{}).do(t.Context(), &conn{}, r, text))
	})
}

func FuzzResponse(f *testing.F) {
	golden.Seed(f)
	f.Fuzz(func(t *testing.T, text []byte) {
		var a response
		if json.Unmarshal(text, &a) == nil {
			require.Equal(t, a.Error == "", a.err() == nil)
		}
	})
}
