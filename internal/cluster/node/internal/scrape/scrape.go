// Package scrape merges the metrics of a node's sidecars. A tenant controls what its sidecar sends, so no
// response can change the series of another pod.
package scrape

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/model"
	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/remora-storage/remora/internal/snapshotapi"
)

const (
	timeout = 3 * time.Second
	// maxBytes limits the uncompressed metrics of one sidecar.
	maxBytes = 16 << 20
)

// Target is a pod with a sidecar.
type Target struct{ Namespace, Pod, UID string }

// Gatherer returns the series of all targets with the labels namespace and pod, and the series "up" for each.
// fetch requests podsocket.MetricsPath, and is called concurrently.
func Gatherer(ctx context.Context, targets []Target, fetch func(context.Context, Target) (snapshotapi.Reply, error)) prometheus.Gatherer {
	return prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		replies := make([]snapshotapi.Reply, len(targets))
		var requests sync.WaitGroup
		for i, t := range targets {
			requests.Go(func() { replies[i], _ = fetch(ctx, t) }) // the reply has no code after an error
		}
		requests.Wait()
		all := families{}
		for i, t := range targets {
			if code := replies[i].Code; code == 0 || code == http.StatusOK { // a sidecar that awaits its upgrade refuses
				all.addTarget(t, replies[i].Body)
			}
		}
		return slices.SortedFunc(maps.Values(all), func(a, b *dto.MetricFamily) int {
			return cmp.Or(cmp.Compare(a.GetName(), b.GetName()), cmp.Compare(a.GetType(), b.GetType()))
		}), nil
	})
}

// families holds the merged families. The type is part of the key, so that a wrong one hides no other series.
type families map[familyKey]*dto.MetricFamily

type familyKey struct {
	name string
	kind dto.MetricType
}

func (all families) addTarget(t Target, body []byte) {
	own, err := decode(body)
	up := 1.0
	if err != nil {
		own, up = nil, 0
	}
	own = append(own, &dto.MetricFamily{Name: new("up"), Help: new("1 if the sidecar has sent its metrics."),
		Type: dto.MetricType_GAUGE.Enum(), Metric: []*dto.Metric{{Gauge: &dto.Gauge{Value: &up}}}})
	labels := []*dto.LabelPair{{Name: new("namespace"), Value: &t.Namespace}, {Name: new("pod"), Value: &t.Pod}}
	for _, family := range own {
		for _, m := range family.Metric {
			m.TimestampMs, m.Label = nil, append(slices.DeleteFunc(m.Label, isTargetLabel), labels...)
		}
		if key := (familyKey{family.GetName(), family.GetType()}); all[key] == nil {
			all[key] = family
		} else {
			all[key].Metric = append(all[key].Metric, family.Metric...)
		}
	}
}

// isTargetLabel reports whether a label could attribute a series to another pod or component.
func isTargetLabel(l *dto.LabelPair) bool {
	return slices.Contains([]string{"namespace", "pod", "tenant", "job", "instance"}, l.GetName())
}

// decode returns the families in a response. It fails unless all are valid, because Prometheus would reject the
// scrape of the whole node.
func decode(body []byte) (all []*dto.MetricFamily, _ error) {
	plain, err := gzip.NewReader(bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	for in := bufio.NewReader(io.LimitReader(plain, maxBytes)); ; {
		family := &dto.MetricFamily{}
		if err := protodelim.UnmarshalFrom(in, family); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, err
		} else if family.GetName() != "up" {
			all = append(all, family)
		}
	}
	return prometheus.Gatherers{prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) { return all, checkNames(all) })}.Gather()
}

// checkNames checks what prometheus.Gatherers does not.
func checkNames(all []*dto.MetricFamily) error {
	for _, family := range all {
		if !model.LegacyValidation.IsValidMetricName(family.GetName()) {
			return errors.New("invalid metric name")
		}
	}
	return nil
}
