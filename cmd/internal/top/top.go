// Package top collects and formats request statistics from sidecars for `remora top` and `remora
// trace`. A sample is one reading of the sidecars' counters, and rates are computed between
// consecutive samples. The caller provides the transport. Sidecars that do not respond are reported
// by name, and the others are still shown.
package top

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/telemetry"
)

// Sidecars is a client for the sidecars of the pods that have volumes. Get is called concurrently
// for different pods.
type Sidecars interface {
	Pods(ctx context.Context) ([]string, error)
	// Get returns the response body of an HTTP GET. It must return within a bounded time.
	Get(ctx context.Context, pod, path string) ([]byte, error)
}

// Report is one screen of `remora top`.
type Report struct {
	Volumes    []Volume          `json:"volumes"`
	Slowest    []Request         `json:"slowest"`    // slowest requests of the last slowestWindow
	Unanswered map[string]string `json:"unanswered"` // error of each pod that did not respond
}

// Volume holds a volume's statistics between two samples.
type Volume struct {
	Pod       string             `json:"pod"`
	Volume    string             `json:"volume"`
	Claim     string             `json:"claim,omitempty"`
	WaitedFor map[string]float64 `json:"waitedFor"` // each cause's share of the time of completed requests
	Errors    map[string]uint64  `json:"errors"`    // number of failed requests per errno
	InFlight  telemetry.InFlight `json:"inFlight"`
	Ops       []Op               `json:"ops"` // slowest first
	Peers     []Peer             `json:"peers"`

	Findings    []Finding           `json:"findings"`
	Directories []Directory         `json:"directories"`
	Stalled     time.Duration       `json:"stalledNanos"`               // time for which the sidecar was starved of CPU
	Throttled   int                 `json:"throttledPercent,omitempty"` // see health.Process
	Rule        string              `json:"rule"`
	History     []telemetry.Buckets `json:"-"`
}

// Op holds the request statistics of one operation type.
type Op struct {
	Op        string        `json:"op"`
	PerSecond float64       `json:"perSecond"`
	P50       time.Duration `json:"p50Nanos"`
	P99       time.Duration `json:"p99Nanos"`
	UsualP99  time.Duration `json:"usualP99Nanos"` // p99 since the sidecar started
}

// Peer holds the response times of the replica on another node.
type Peer struct {
	Node    string        `json:"node"`
	Answers uint64        `json:"answers"`
	P50     time.Duration `json:"p50Nanos"`
	DiskP50 time.Duration `json:"diskP50Nanos"`
	P99     time.Duration `json:"p99Nanos"`
	DiskP99 time.Duration `json:"diskP99Nanos"`
	Silent  time.Duration `json:"silentNanos"` // time since the peer's last response
}

// Request is a request from a pod's flight recorder.
type Request struct {
	Pod  string `json:"pod"`
	Path string `json:"path,omitempty"` // see NameFiles
	telemetry.Request
}

const (
	slowestWindow = 30 * time.Second
	slowestShown  = 5
)

// Top produces reports from consecutive samples. It is not safe for concurrent use.
type Top struct {
	Sidecars Sidecars
	before   map[string][]telemetry.Activity // previous sample, keyed by pod
}

// Sample reports the activity since the previous call, or since each sidecar started.
func (t *Top) Sample(ctx context.Context) (Report, error) {
	pods, err := t.Sidecars.Pods(ctx)
	if err != nil {
		return Report{}, err
	}
	now, unanswered := getAll[telemetry.Activity](ctx, t.Sidecars, pods, "/activity")
	r, answered := Report{Volumes: []Volume{}}, slices.Sorted(maps.Keys(now))
	for _, pod := range answered {
		for _, a := range now[pod] {
			var before telemetry.Activity
			for _, b := range t.before[pod] {
				// A lower uptime means that the sidecar has restarted and reset its counters.
				if b.Volume == a.Volume && b.Uptime < a.Uptime {
					before = b
				}
			}
			r.Volumes = append(r.Volumes, between(pod, before, a))
		}
	}
	t.before = now
	r.Slowest, r.Unanswered = slowest(ctx, t.Sidecars, answered, slowestWindow, slowestShown)
	r.Slowest = r.Slowest[:min(len(r.Slowest), slowestShown)]
	NameFiles(ctx, t.Sidecars, r.Slowest)
	nameDirectories(ctx, t.Sidecars, r.Volumes)
	maps.Copy(r.Unanswered, unanswered)
	return r, nil
}

func between(pod string, before, now telemetry.Activity) Volume {
	v := Volume{
		Pod: pod, Volume: now.Volume, Claim: now.Claim, InFlight: now.InFlight,
		WaitedFor: shares(before.WaitedFor, now.WaitedFor),
		Errors:    map[string]uint64{}, Ops: []Op{}, Peers: []Peer{}, Directories: directories(before, now),
		Stalled: now.Stalled - before.Stalled, Throttled: now.Throttled, Rule: now.Rule, History: now.History,
	}
	var slowTime time.Duration
	for errno, n := range now.Errors {
		if n > before.Errors[errno] {
			v.Errors[errno] = n - before.Errors[errno]
		}
	}
	for op, all := range now.Ops {
		if b := all.Since(before.Ops[op]); b.Count() > 0 {
			slowTime += timeOfSlow(b)
			rate := float64(b.Count()) / (now.Uptime - before.Uptime).Seconds()
			v.Ops = append(v.Ops, Op{op, rate, b.Quantile(0.5), b.Quantile(0.99), all.Quantile(0.99)})
		}
	}
	slices.SortFunc(v.Ops, func(a, b Op) int { return cmp.Or(cmp.Compare(b.P99, a.P99), cmp.Compare(a.Op, b.Op)) })
	for _, node := range slices.Sorted(maps.Keys(now.Peers)) {
		p, old := now.Peers[node], before.Peers[node]
		answers, syncs := p.Replicate.Since(old.Replicate), p.Sync.Since(old.Sync)
		v.Peers = append(v.Peers, Peer{
			Node: node, Answers: answers.Count(), P50: answers.Quantile(0.5), P99: answers.Quantile(0.99),
			DiskP50: syncs.Quantile(0.5), DiskP99: syncs.Quantile(0.99), Silent: p.Silent,
		})
	}
	v.Findings = v.findings(now.Uptime-before.Uptime, slowTime)
	return v
}

// shares returns each cause's fraction of the wait time that accrued between two samples.
func shares(before, now map[string]time.Duration) map[string]float64 {
	byCause, total := map[string]float64{}, 0.0
	for cause, d := range now {
		if d > before[cause] {
			byCause[cause] = float64(d - before[cause])
			total += byCause[cause]
		}
	}
	for cause := range byCause {
		byCause[cause] /= total
	}
	return byCause
}

// slowest returns up to n requests per pod, slowest first, and the error of each pod that did not
// respond.
func slowest(ctx context.Context, s Sidecars, pods []string, last time.Duration, n int) ([]Request, map[string]string) {
	query := url.Values{"last": {last.String()}, "slowest": {fmt.Sprint(n)}}
	byPod, unanswered := getAll[telemetry.Request](ctx, s, pods, "/traces?"+query.Encode())
	all := []Request{}
	for _, pod := range pods {
		for _, q := range byPod[pod] {
			all = append(all, Request{Pod: pod, Request: q})
		}
	}
	slices.SortStableFunc(all, func(a, b Request) int { return cmp.Compare(b.Duration, a.Duration) })
	return all, unanswered
}

// getAll fetches a JSON list from each pod concurrently. It returns the lists and the errors, both
// keyed by pod.
func getAll[T any](ctx context.Context, s Sidecars, pods []string, path string) (map[string][]T, map[string]string) {
	lists, unanswered := map[string][]T{}, map[string]string{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, pod := range pods {
		all.Go(func() {
			var list []T
			b, err := s.Get(ctx, pod, path)
			if err == nil {
				err = json.Unmarshal(b, &list)
			}
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				unanswered[pod] = err.Error()
			} else {
				lists[pod] = list
			}
		})
	}
	all.Wait()
	return lists, unanswered
}
