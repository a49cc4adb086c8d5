package keepersocket

import (
	"context"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/sidecar/podsocket"
)

type emptyPod struct{ podsocket.Handler }

func (emptyPod) Pod(context.Context) (podsocket.Pod, error) { return podsocket.Pod{}, nil }

func TestKeeperTokenIsPerTenant(t *testing.T) {
	secret := []byte("secret")
	s := Server{Timeout: time.Minute, HandlerFor: func(podsocket.Keeper) podsocket.Handler { return emptyPod{} }}
	for tokenOf, want := range map[string]error{"shop": nil, "other": podsocket.ErrRefused} {
		ours, theirs := net.Pipe()
		go func() {
			fmt.Fprintf(theirs, `{"op":"names","tenant":"shop","token":%q}`+"\n", podsocket.KeeperToken(secret, tokenOf))
			_, _ = io.Copy(io.Discard, theirs)
		}()
		require.ErrorIs(t, s.handle(t.Context(), ours, secret), want)
		require.NoError(t, ours.Close())
	}
}
