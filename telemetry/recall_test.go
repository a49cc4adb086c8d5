package telemetry_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/telemetry"
)

func TestRecallNamesItsClient(t *testing.T) {
	rc := newReceiver(t)
	r, err := telemetry.New(telemetry.Config{Service: "remora", Endpoint: rc.URL, Now: clock()})
	require.NoError(t, err)
	io := r.Volume("media", telemetry.Sampling{Mode: telemetry.SampleEvery}).Begin(telemetry.OpRename, 2, 1)
	io.WaitedForClient("web-1")
	io.End(0)
	closeNow(t, r)
	request, recall := rc.byName(t, "fuse.rename"), rc.byName(t, "recall")
	require.Equal(t, request.SpanId, recall.ParentSpanId)
	require.Equal(t, "remora.client.pod", recall.Attributes[0].Key)
	require.Equal(t, "web-1", recall.Attributes[0].Value.GetStringValue())
	requireSpanAccounting(t, r)
}
