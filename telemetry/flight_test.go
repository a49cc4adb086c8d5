package telemetry_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/telemetry"
)

// read records a read request that ends at end and lasts took milliseconds. The duration doubles as
// the request's FUSE ID.
func (g *rig) read(end, took int64, errno syscall.Errno) {
	io := g.at(end-took).Begin(telemetry.OpRead, uint64(took), 1)
	g.at(end)
	io.End(int32(errno))
}

func TestFlightRecorder(t *testing.T) {
	g := newRig(t, "off")
	slowest := func(last time.Duration, n int) (took []int64) {
		for _, q := range g.r.Slowest(last, n) {
			took = append(took, q.Duration.Milliseconds())
			require.Equal(t, q.Duration == 0, q.Failed)
		}
		return took
	}
	for i := range int64(100) {
		g.read(1000+i, 1+i*37%100, 0)
	}
	for i := range int64(10) {
		g.read(20_000+i, 2, 0)
	}
	g.read(20_500, 0, syscall.EIO)
	require.Equal(t, []int64{100, 99, 98, 97, 96, 0, 2}, slowest(time.Minute, 7))
	require.Equal(t, []int64{0, 2, 2, 2, 2}, slowest(time.Second, 20))
	g.read(62_000, 3, 0) // reuses the circular buffer slot of the oldest requests
	require.Equal(t, []int64{0, 3, 2}, slowest(time.Minute, 3))
	g.at(200_000)
	require.Empty(t, slowest(time.Minute, 3))
}

func TestServeTraces(t *testing.T) {
	g := newRig(t, "every")
	g.fsync(0, 100, 7, func(g *rig) { g.commit(99, 7, ack(1, 0, 99, 90)) })
	closeNow(t, g.r)
	get := func(query string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		g.r.ServeTraces(w, httptest.NewRequest("GET", "/traces?"+query, nil))
		return w
	}
	var got []telemetry.Request
	require.NoError(t, json.Unmarshal(get("").Body.Bytes(), &got))
	require.Len(t, got, 1)
	require.Equal(t, hexID(g.rc.byName(t, "fuse.fsync").TraceId), got[0].TraceID)
	require.Equal(t, "peer_disk", got[0].WaitedFor)
	require.True(t, got[0].Kept)
	peer := got[0].Children[0].Children[0]
	require.Subset(t, peer.Attributes, map[string]string{"k8s.node.name": "one", "remora.peer.needed": "true"})
	require.Equal(t, 90*time.Millisecond, peer.Children[1].Duration)

	for _, query := range []string{"last=30", "last=-1s", "last=25h", "slowest=0", "slowest=all"} {
		require.Equal(t, http.StatusBadRequest, get(query).Code, query)
		require.Contains(t, get(query).Body.String(), "such as", query)
	}
}

func TestTheSlowestRequestsOfADayAreKept(t *testing.T) {
	const hour = 3600_000
	g := newRig(t, "off")
	for h := range int64(30) {
		for i := range int64(100) {
			g.read(1000+h*hour+i*1000, 1+(30-h)*10+i%7, 0)
		}
	}
	day := g.r.Slowest(telemetry.FlightDay, 1000)
	require.LessOrEqual(t, len(day), 25*telemetry.FlightPerSecond)
	require.Equal(t, 247*time.Millisecond, day[0].Duration, "the hour 6 is the oldest that is wholly within the day")
}
