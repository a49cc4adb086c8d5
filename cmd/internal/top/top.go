// Package top asks sidecars what their requests wait for, and shows it: `remora top` and `remora trace`.
// It does not know how a sidecar is reached. One that does not answer is named, and the others are shown.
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

// Sidecars are those of the pods that have volumes. Get is called for several pods at once.
type Sidecars interface {
	Pods(ctx context.Context) ([]string, error)
	// Get returns the answer to an HTTP GET, or an error in bounded time.
	Get(ctx context.Context, pod, path string) ([]byte, error)
}

// Report is one screen of `remora top`.
type Report struct {
	Volumes    []Volume          `json:"volumes"`
	Slowest    []Request         `json:"slowest"`    // of the last slowestWindow
	Unanswered map[string]string `json:"unanswered"` // why, by pod
}

// Volume is what a volume did between two looks.
type Volume struct {
	Pod       string             `json:"pod"`
	Volume    string             `json:"volume"`
	WaitedFor map[string]float64 `json:"waitedFor"` // shares of the time of all requests that ended
	Errors    map[string]uint64  `json:"errors"`    // by errno
	InFlight  telemetry.InFlight `json:"inFlight"`
	Ops       []Op               `json:"ops"` // the slowest first
	Peers     []Peer             `json:"peers"`

	Findings    []Finding           `json:"findings"`
	Directories []Directory         `json:"directories"`
	Stalled     time.Duration       `json:"stalledNanos"` // its sidecar had no processor
	Rule        string              `json:"rule"`
	History     []telemetry.Buckets `json:"-"`
}

// Op is the requests of one operation.
type Op struct {
	Op        string        `json:"op"`
	PerSecond float64       `json:"perSecond"`
	P50       time.Duration `json:"p50Nanos"`
	P99       time.Duration `json:"p99Nanos"`
	UsualP99  time.Duration `json:"usualP99Nanos"` // since the sidecar began
}

// Peer is the answers of the replica on a node.
type Peer struct {
	Node    string        `json:"node"`
	Answers uint64        `json:"answers"`
	P50     time.Duration `json:"p50Nanos"`
	DiskP50 time.Duration `json:"diskP50Nanos"`
	P99     time.Duration `json:"p99Nanos"`
	DiskP99 time.Duration `json:"diskP99Nanos"`
	Silent  time.Duration `json:"silentNanos"` // since its last answer
}

// Request is one of a pod's flight recorder.
type Request struct {
	Pod string `json:"pod"`
	telemetry.Request
}

const (
	slowestWindow = 30 * time.Second
	slowestShown  = 5
)

// Top makes reports. It is for one goroutine.
type Top struct {
	Sidecars Sidecars
	before   map[string][]telemetry.Activity // by pod
}

// Look reports what has happened since the last look, or else since each sidecar began.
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
				if b.Volume == a.Volume && b.Uptime < a.Uptime { // else it is another process
					before = b
				}
			}
			r.Volumes = append(r.Volumes, between(pod, before, a))
		}
	}
	t.before = now
	r.Slowest, r.Unanswered = slowest(ctx, t.Sidecars, answered, slowestWindow, slowestShown)
	r.Slowest = r.Slowest[:min(len(r.Slowest), slowestShown)]
	maps.Copy(r.Unanswered, unanswered)
	return r, nil
}

func between(pod string, before, now telemetry.Activity) Volume {
	v := Volume{
		Pod: pod, Volume: now.Volume, InFlight: now.InFlight, WaitedFor: shares(before.WaitedFor, now.WaitedFor),
		Errors: map[string]uint64{}, Ops: []Op{}, Peers: []Peer{}, Directories: directories(before, now),
		Stalled: now.Stalled - before.Stalled, Rule: now.Rule, History: now.History,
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

// shares divides the time that was added among its causes.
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

// slowest returns up to n requests of each pod, the slowest first, and why pods did not answer.
func slowest(ctx context.Context, s Sidecars, pods []string, last time.Duration, n int) ([]Request, map[string]string) {
	query := url.Values{"last": {last.String()}, "slowest": {fmt.Sprint(n)}}
	byPod, unanswered := getAll[telemetry.Request](ctx, s, pods, "/traces?"+query.Encode())
	all := []Request{}
	for _, pod := range pods {
		for _, q := range byPod[pod] {
			all = append(all, Request{pod, q})
		}
	}
	slices.SortStableFunc(all, func(a, b Request) int { return cmp.Compare(b.Duration, a.Duration) })
	return all, unanswered
}

// askAll gets a list from each pod, or why not.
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
