package warm

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/sidecar/status"
)

// script is a sidecar that writes one piece of its response every second, and then returns err.
type script struct {
	pieces []string
	err    error
	path   string
}

func (s *script) Stream(ctx context.Context, _, path string, w io.Writer) error {
	s.path = path
	for _, piece := range s.pieces {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Second):
		}
		if _, err := io.WriteString(w, piece); err != nil {
			return err
		}
	}
	return s.err
}

const half = `{"total": 4096, "done": 2048, "downloaded": 1200}` + "\n"

var request = Request{Pod: "db-0", Volume: "data-db-0", Path: "a&b"}

func TestPlainProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		s := &script{pieces: []string{"{}\n", half, half, half + half[:9], half[9:], half, half,
			`{"total": 4096, "done": 4096, "downloaded": 3072, "finished": true}` + "\n"}}
		require.NoError(t, Run(t.Context(), s, request, &out))
		require.Equal(t, "/warm?path=a%26b&volume=data-db-0", s.path)
		require.Equal(t, `measuring the selection
 50%  2.0 KiB of 4.0 KiB on disk, 200 B/s
data-db-0 a&b: 4.0 KiB on disk; downloaded 3.0 KiB in 8s (384 B/s)
`, out.String())
	})
}

func TestBarFitsTheTerminal(t *testing.T) {
	var out strings.Builder
	d := &display{out: &out, columns: 32}
	d.show(status.Warming{Total: 4, Done: 1})
	d.show(status.Warming{Total: 4, Done: 5})
	d.clear()
	require.Equal(t, eraseLine+"[======                  ]  25%"+eraseLine+"[========================] 100%"+eraseLine,
		out.String())
}

func TestIncompleteRunsFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused := errors.New("refused")
		require.ErrorIs(t, Run(t.Context(), &script{err: refused}, request, io.Discard), refused)
		require.ErrorIs(t, Run(t.Context(), &script{pieces: []string{half}}, request, io.Discard), io.ErrUnexpectedEOF)
		require.EqualError(t, Run(t.Context(), &script{pieces: []string{half, `{"error": "why"}` + "\n"}}, request, io.Discard),
			"warm data-db-0: why")
		ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
		defer cancel()
		require.ErrorIs(t, Run(ctx, &script{pieces: []string{half, half}}, request, io.Discard), ErrStopped)
	})
}
