package scrape

import (
	"bytes"
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/remora-storage/remora/internal/snapshotapi"
)

func encode(t *testing.T, name string, labels ...*dto.LabelPair) []byte {
	var body bytes.Buffer
	w := gzip.NewWriter(&body)
	_, err := protodelim.MarshalTo(w, &dto.MetricFamily{Name: &name, Help: new("help"), Type: dto.MetricType_GAUGE.Enum(),
		Metric: []*dto.Metric{{Label: labels, Gauge: &dto.Gauge{Value: new(7.0)}}}})
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return body.Bytes()
}

func TestASidecarAffectsOnlyItsOwnSeries(t *testing.T) {
	bodies := map[string][]byte{"honest": encode(t, "used"), "garbled": []byte("text"), "invalid": encode(t, "a b"),
		"impostor": encode(t, "used", &dto.LabelPair{Name: new("pod"), Value: new("honest")})}
	var targets []Target
	for pod := range bodies {
		targets = append(targets, Target{Namespace: "shop", Pod: pod})
	}
	all := Gatherer(t.Context(), targets, func(_ context.Context, t Target) (snapshotapi.Reply, error) {
		return snapshotapi.Reply{Code: http.StatusOK, Body: bodies[t.Pod]}, nil
	})
	require.NoError(t, testutil.GatherAndCompare(prometheus.Gatherers{all}, strings.NewReader(`# HELP up 1 if the sidecar has sent its metrics.
# TYPE up gauge
up{namespace="shop",pod="garbled"} 0
up{namespace="shop",pod="honest"} 1
up{namespace="shop",pod="impostor"} 1
up{namespace="shop",pod="invalid"} 0
# HELP used help
# TYPE used gauge
used{namespace="shop",pod="honest"} 7
used{namespace="shop",pod="impostor"} 7
`)))
}
