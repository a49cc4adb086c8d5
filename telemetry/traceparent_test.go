package telemetry_test

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/telemetry"
)

const (
	appTrace  = "11112222333344445555666677778888"
	appSpan   = "aaaabbbbccccdddd"
	appParent = "00-" + appTrace + "-" + appSpan
)

// joins reports whether a request from the thread becomes part of the application's trace.
func (g *rig) joins(thread uint32) bool {
	io := g.Begin(telemetry.OpRead, 1, 1)
	defer io.End(0)
	io.SetCaller(thread)
	id := io.Ref().TraceID()
	return hexID(id[:]) == appTrace
}

func TestTraceparentOfAThread(t *testing.T) {
	g := newRig(t, "off")
	for next, want := range map[string]error{"": nil, appParent: syscall.EINVAL, "\xff": syscall.EINVAL} {
		require.NoError(t, g.SetTraceparent(7, 2, appParent+"-01"))
		require.True(t, g.joins(7))
		require.False(t, g.joins(8))
		require.Equal(t, want, g.SetTraceparent(7, 2, next))
		require.False(t, g.joins(7))
	}
	for thread := range uint32(4096) {
		require.NoError(t, g.SetTraceparent(1+thread, 2, appParent+"-01"))
	}
	require.Equal(t, syscall.EBUSY, g.SetTraceparent(5000, 2, appParent+"-01"))
	require.NoError(t, g.at(5000).SetTraceparent(8, 2, appParent+"-01"))
	require.False(t, g.at(10_000).joins(7))
	require.NoError(t, g.SetTraceparent(5000, 2, appParent+"-01"))
	require.True(t, g.joins(8))
}

func TestSampledCallerRateLimit(t *testing.T) {
	for _, c := range []struct {
		rule, flags string
		kept        int
	}{{"slow:1s", "-01", 100}, {"slow:1s", "-00", 0}, {"off", "-01", 0}, {"every", "-00", 150}} {
		g := newRig(t, c.rule)
		require.NoError(t, g.SetTraceparent(7, 2, appParent+c.flags))
		for range 150 {
			g.joins(7)
		}
		closeNow(t, g.r)
		require.Len(t, g.rc.spans, c.kept, c)
		for _, s := range g.rc.spans {
			require.Equal(t, appSpan, hexID(s.ParentSpanId))
		}
	}
}

func TestTraceparentOfAFile(t *testing.T) {
	g := newRig(t, "off")
	require.NoError(t, g.SetTraceparent(0, 2, appParent+"-01"))
	require.False(t, g.joins(0), "another file")
	require.NoError(t, g.SetTraceparent(0, 1, appParent+"-01"))
	require.True(t, g.joins(0))
	require.False(t, g.joins(1), "a request with a thread ID ignores the file's parent span")
}
