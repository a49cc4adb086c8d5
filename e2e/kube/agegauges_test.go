//go:build kube && age

package kube

import (
	"crypto/x509"
	"encoding/csv"
	"encoding/pem"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/e2e/internal/trend"
)

// quantity is something that TestAge measures. Either it must level off, or it changes with each cycle
// of a periodic task.
type quantity struct {
	name   string
	noise  float64 // growth that is not a trend
	cycles bool
}

// quantityOf returns the quantity that a metric measures, and the unit in which to record it.
func quantityOf(metric string) (_ quantity, unit float64) {
	switch metric {
	case "go_goroutines":
		return quantity{name: "goroutines", noise: 5}, 1
	case "process_open_fds":
		return quantity{name: "descriptors", noise: 4}, 1
	case "process_resident_memory_bytes":
		return quantity{name: "resident MiB", noise: 4}, mebibyte
	case "go_memstats_heap_inuse_bytes":
		return quantity{name: "heap MiB", noise: 2}, mebibyte
	case "remora_volume_filesystem_used_inodes":
		return quantity{name: "files", noise: 10}, 1
	case "remora_transport_certificate_expiry_timestamp_seconds":
		return quantity{name: "certificates", cycles: true}, 1
	case "remora_replica_scrubbed_bytes_total":
		return quantity{name: "replica scrubs", cycles: true}, 1
	case "remora_bucket_scrub_completed_timestamp_seconds":
		return quantity{name: "bucket scrubs", cycles: true}, 1
	}
	return quantity{}, 0
}

// gauge is a quantity of one process, node or volume.
type gauge struct {
	quantity
	of string
}

func (g gauge) String() string { return g.name + " of " + g.of }

// gauges holds the measurements of TestAge.
type gauges struct {
	*chaos
	token  string
	ports  map[*corev1.Pod]int // the metrics port of each long-running pod, as it was at the start
	series map[gauge]trend.Series
}

func newGauges(c *chaos) *gauges {
	g := &gauges{chaos: c, ports: map[*corev1.Pod]int{}, series: map[gauge]trend.Series{}}
	c.metricsToken()
	g.token = strings.TrimSpace(c.kubectl("create", "token", "scraper", "--duration="+(*ageTime+time.Hour).String()))
	for part, port := range map[string]int{"node": 9441, "keeper": 9445, "controller": 9446, "webhook": 8080} {
		for _, p := range c.readyPods(part) {
			g.ports[p] = port
		}
	}
	for _, w := range c.workloads {
		g.ports[c.podOf(w)] = 9440
	}
	server := &space{t: c.t, k: c.k, name: v1alpha1.LocalBucketName}
	g.ports[server.ready("remora-bucket-0")] = 9440
	g.ports[server.ready("remora-bucket-0")] = 9447
	return g
}

func (g *gauges) record(q quantity, of string, value float64) {
	g.series[gauge{q, of}] = append(g.series[gauge{q, of}], value)
}

func (g *gauges) measure() {
	for p, port := range g.ports {
		g.measurePod(p, port)
	}
	g.measureObjects()
	g.measureSnapshots()
	for _, node := range allNodes {
		g.measureTree("node "+node, g.dataPath(node))
	}
	g.measureTree("the bucket", g.bucket.dir)

	var secret corev1.Secret
	require.NoError(g.t, g.k.objects.Get(g.t.Context(), client.ObjectKey{Namespace: "remora-system", Name: "remora-webhook-tls"}, &secret))
	block, _ := pem.Decode(secret.Data[corev1.TLSCertKey])
	require.NotNil(g.t, block)
	certificate, err := x509.ParseCertificate(block.Bytes)
	require.NoError(g.t, err)
	g.record(quantity{name: "certificates", cycles: true}, "the webhook", float64(certificate.NotAfter.Unix()))
}

// measurePod records the metrics of a pod. Those of a keeper are summed for each of its processes.
func (g *gauges) measurePod(p *corev1.Pod, port int) {
	_, text := g.scrape(p.Status.PodIP+":"+strconv.Itoa(port), g.token)
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(text))
	require.NoError(g.t, err, "metrics of %s", p.Name)
	pod, sums, count := fmt.Sprintf("%s:%d", p.Name, port), map[gauge]float64{}, 0
	require.NotNil(g.t, families["go_goroutines"], "the runtime metrics of %s", pod)
	for name, family := range families {
		count += len(family.GetMetric())
		q, unit := quantityOf(name)
		// Only workloads have scheduled snapshots, and a keeper's volumes come and go.
		if unit == 0 || q.name == "bucket scrubs" && p.Namespace != g.name {
			continue
		}
		for _, m := range family.GetMetric() {
			of := pod
			for _, label := range m.GetLabel() {
				if label.GetName() == "tenant" {
					of += " for " + label.GetValue()
				}
			}
			sums[gauge{q, of}] += (m.GetGauge().GetValue() + m.GetCounter().GetValue()) / unit
		}
	}
	for key, sum := range sums {
		g.record(key.quantity, key.of, sum)
	}
	g.record(quantity{name: "metric series", noise: 10}, pod, float64(count))
}

func (g *gauges) measureObjects() {
	for _, kind := range []string{"Volume.v1alpha1.remora.dev", "Snapshot.v1alpha1.remora.dev", "Pod.v1.", "Secret.v1.",
		"ConfigMap.v1.", "PersistentVolume.v1.", "Lease.v1.coordination.k8s.io", "PodDisruptionBudget.v1.policy",
		"CSIStorageCapacity.v1.storage.k8s.io", "VolumeAttachment.v1.storage.k8s.io"} {
		var list metav1.PartialObjectMetadataList
		parsed, _ := schema.ParseKindArg(kind)
		list.SetGroupVersionKind(*parsed)
		require.NoError(g.t, g.k.objects.List(g.t.Context(), &list))
		g.record(quantity{name: "API objects", noise: 3}, "kind "+parsed.Kind, float64(len(list.Items)))
	}
	g.record(quantity{name: "KiB", noise: 8}, "all Volumes", float64(len(g.kubectl("get", "volumes.remora.dev", "-A", "-o", "json")))/1024)

	// The API server deletes events only after an hour, so their number levels off if their rate does.
	var events corev1.EventList
	require.NoError(g.t, g.k.objects.List(g.t.Context(), &events))
	recent := slices.DeleteFunc(events.Items, func(e corev1.Event) bool { return time.Since(e.CreationTimestamp.Time) > 4*time.Minute })
	g.record(quantity{name: "API objects", noise: 10}, "kind Event, from four minutes", float64(len(recent)))
}

// measureSnapshots records when the newest and the oldest stored snapshot of each workload were created.
func (g *gauges) measureSnapshots() {
	stored := g.snapshotsIn(v1alpha1.SnapshotStored)
	for _, w := range g.workloads {
		var times []float64
		for _, s := range stored {
			if slices.ContainsFunc(s.Status.Volumes, func(v v1alpha1.SnapshotVolume) bool { return v.Name == either(w.claim, w.name, w.volume) }) {
				times = append(times, float64(s.CreationTimestamp.Unix()))
			}
		}
		if len(times) == 0 {
			times = []float64{0}
		}
		g.record(quantity{name: "scheduled snapshots", cycles: true}, w.String(), slices.Max(times))
		g.record(quantity{name: "expired snapshots", cycles: true}, w.String(), slices.Min(times))
	}
}

func (g *gauges) measureTree(of, root string) {
	var files, bytes float64
	_ = filepath.WalkDir(root, func(path string, _ fs.DirEntry, _ error) error { // files are deleted meanwhile
		var st syscall.Stat_t
		if syscall.Lstat(path, &st) == nil {
			files, bytes = files+1, bytes+float64(st.Blocks*512)
		}
		return nil
	})
	require.Positive(g.t, files, root)
	g.record(quantity{name: "files", noise: 20}, of, files)
	g.record(quantity{name: "disk MiB", noise: 16}, of, bytes/mebibyte)
}

// check requires that no container has restarted, that each periodic task has run often enough, and that
// all other gauges have leveled off. It writes the measurements to bin/age.csv.
func (g *gauges) check(cycles int) {
	for before := range g.ports {
		now := (&space{t: g.t, k: g.k, name: before.Namespace}).ready(before.Name)
		assert.Equal(g.t, before.UID, now.UID, before.Name)
		for _, c := range slices.Concat(before.Spec.InitContainers, before.Spec.Containers) {
			assert.Equal(g.t, restarts(before, c.Name), restarts(now, c.Name), "restarts of %s in %s", c.Name, before.Name)
		}
	}
	var rows [][]string
	for _, key := range slices.SortedFunc(maps.Keys(g.series), func(a, b gauge) int { return strings.Compare(a.String(), b.String()) }) {
		s := g.series[key]
		rows = append(rows, append([]string{key.String()}, strings.Fields(strings.Trim(fmt.Sprintf("%.1f", s), "[]"))...))
		if key.cycles {
			g.t.Logf("FIGURE %s: %d", key, s.Changes())
			assert.GreaterOrEqual(g.t, s.Changes(), cycles, key.String())
		} else if assert.NoError(g.t, s.Level(key.noise), key.String()) {
			g.t.Logf("FIGURE %s: %.1f", key, s.Medians())
		}
	}
	var text strings.Builder
	require.NoError(g.t, csv.NewWriter(&text).WriteAll(rows))
	require.NoError(g.t, os.WriteFile(filepath.Join(g.k.root, "bin", "age.csv"), []byte(text.String()), 0o644))
}
