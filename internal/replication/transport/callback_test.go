package transport

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/identity"
)

// onNodes returns a listening peer on node n2 and a non-listening peer on node n1, whose CA's clock
// runs ahead by the given duration.
func onNodes(t *testing.T, ahead time.Duration) (listening, calling *peer) {
	caOf := func(node string, by time.Duration) *identity.CA {
		ca, err := identity.OpenNodeCA(t.TempDir(), node, func() time.Time { return time.Now().Add(by) })
		require.NoError(t, err)
		return ca
	}
	n1, n2 := caOf("n1", ahead), caOf("n2", 0)
	on := func(own, other *identity.CA, otherNode, pod, listen string) *peer {
		issued, err := own.Issue(member(pod), 0)
		require.NoError(t, err)
		issued.Roots, err = identity.ParseRoots(other.Roots(), otherNode)
		require.NoError(t, err)
		return newWorldOf(t, own).peer(pod, func(c *Config) { c.TLS, c.Listen = fixed(t, issued), listen })
	}
	_, err := identity.ParseRoots(n1.Roots(), "n2")
	require.ErrorContains(t, err, `names another node, "n1"`)
	listening, calling = on(n2, n1, "n1", "keeper", "127.0.0.1:0"), on(n1, n2, "n2", "db-0", "")
	calling.KeepInTouch([]string{listening.Addr()})
	return listening, calling
}

func TestCallbackReachesNonListeningPeer(t *testing.T) {
	listening, calling := onNodes(t, 4*time.Minute)
	eventually(t, "the call", func() bool {
		return listening.Caller("n1", "db-0", calling.id.Volumes[0]) != "" && calling.Isolated(0) == nil
	})
	addr := CallerAddr("n1", "db-0")
	require.True(t, listening.Send(addr, Header{Kind: 1}, []byte("frame")))
	require.Equal(t, "frame", string(calling.frames(t, 1)[0].Body))
	require.Less(t, listening.Silence("n1"), listening.Silence("n3"))

	calling.mu.Lock()
	calling.bulk = func(_ context.Context, r Request, w io.Writer) error { _, err := w.Write(r.Body); return err }
	calling.mu.Unlock()
	answer, err := listening.Transport.Bulk(t.Context(), addr, Request{Kind: 1, Body: []byte("echo")})
	require.NoError(t, err)
	got, err := io.ReadAll(answer)
	require.NoError(t, err)
	require.Equal(t, "echo", string(got))

	calling.KeepInTouch(nil)
	eventually(t, "the end of the call", func() bool { return listening.Caller("n1", "db-0", calling.id.Volumes[0]) == "" })
}

func TestClocksTooFarApart(t *testing.T) {
	listening, calling := onNodes(t, 6*time.Minute)
	listening.waitForLog(t, "clocks must agree")
	require.Regexp(t, `current time \S+ is before \S+`, listening.log.String())
	require.Error(t, calling.Isolated(0))
}
