package ui

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/cmd/internal/top"
	"github.com/remora-storage/remora/sidecar/status"
)

// sample is one reading of all volumes of a namespace. It is immutable once built.
type sample struct {
	Volumes    []volume // volumes with warnings first
	Unanswered map[string]string
	Warned     int
	Used, Size uint64
	PerSecond  float64
}

type volume struct {
	status.Volume
	Pod, Node   string
	OtherPods   int // that share the volume
	Now         top.Volume
	PerSecond   float64
	ReplicaRows []replica
	Warnings    []string
}

// unknown is the state shown for a replica whose status the user may not read.
const unknown = "Unknown"

type replica struct {
	status.Replica
	Behind uint64 // lag in records
	Peer   top.Peer
}

// Rates are computed between two samples. These constants bound the time between the samples.
const (
	shortestInterval = 500 * time.Millisecond
	longestInterval  = 15 * time.Second
)

// sampler queries the sidecars of one namespace.
type sampler struct {
	namespace string
	sidecars  Sidecars

	mu        sync.Mutex // guards the fields below; held while sidecars are queried
	top       top.Top
	last      sample
	sampledAt time.Time
}

func (s *sampler) sample(ctx context.Context) (sample, error) {
	// Other clients share this sample, so one client must not cancel it. Each request has its own
	// timeout.
	ctx = context.WithoutCancel(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	if age := time.Since(s.sampledAt); age < shortestInterval {
		return s.last, nil
	} else if age > longestInterval {
		if _, err := s.top.Sample(ctx); err != nil {
			return sample{}, err
		}
		time.Sleep(shortestInterval)
	}
	now, err := s.top.Sample(ctx)
	if err != nil {
		return sample{}, err
	}
	report, err := s.sidecars.Status(ctx)
	if err != nil {
		return sample{}, err
	}
	s.last, s.sampledAt = newSample(report, now), time.Now()
	return s.last, nil
}

func newSample(report status.Report, now top.Report) sample {
	o, hosted := sample{Unanswered: now.Unanswered}, map[string]status.Hosted{}
	for _, p := range report.Pods {
		for _, h := range p.Hosted {
			hosted[h.ID] = h
		}
	}
	for _, p := range report.Pods {
		for _, st := range p.Volumes {
			if i := slices.IndexFunc(o.Volumes, func(v volume) bool { return v.Volume.Volume == st.Volume }); i >= 0 {
				o.Volumes[i].OtherPods++
				continue
			}
			v := volume{Volume: st, Pod: p.Name, Node: p.Node}
			for _, n := range now.Volumes {
				if n.Volume != st.Volume {
					continue
				}
				var perSecond float64
				for _, op := range n.Ops {
					perSecond += op.PerSecond
				}
				if v.Now.Volume == "" || perSecond > v.PerSecond { // show the details of a busy pod
					v.Now = n
				}
				v.PerSecond += perSecond
			}
			if v.Now.Pod != "" && v.Now.Pod != p.Name {
				v.Pod, v.Node = v.Now.Pod, ""
			}
			v.addReplicaRows(hosted)
			v.addWarnings()
			o.Volumes, o.Warned = append(o.Volumes, v), o.Warned+min(len(v.Warnings), 1)
			o.Used, o.Size, o.PerSecond = o.Used+v.Used, o.Size+v.Size, o.PerSecond+v.PerSecond
		}
	}
	slices.SortStableFunc(o.Volumes, func(a, b volume) int { return cmp.Compare(len(b.Warnings), len(a.Warnings)) })
	return o
}

// addReplicaRows builds the volume's replica table. It prefers the status from the process that
// serves a replica, if that process responded.
func (v *volume) addReplicaRows(hosted map[string]status.Hosted) {
	for _, st := range v.Replicas {
		r := replica{Replica: st}
		if h, ok := hosted[r.ID]; ok && r.State != status.Lost {
			r.State, r.MatchIndex, r.Missing = h.State, h.Last, h.Missing
		}
		r.State = cmp.Or(r.State, unknown)
		r.Behind = v.CommittedIndex - min(r.MatchIndex, v.CommittedIndex)
		if i := slices.IndexFunc(v.Now.Peers, func(p top.Peer) bool { return p.Node == r.Node }); i >= 0 {
			r.Peer = v.Now.Peers[i]
		}
		v.ReplicaRows = append(v.ReplicaRows, r)
	}
	slices.SortStableFunc(v.ReplicaRows, func(a, b replica) int { return cmp.Compare(a.Node, b.Node) })
}

func (v *volume) addWarnings() {
	if v.State != status.Mounted {
		v.Warnings = append(v.Warnings, "the volume is "+v.State)
	}
	for _, f := range v.Now.Findings {
		if f.Cause != top.SmallFiles { // advice, which does not make a volume unhealthy
			v.Warnings = append(v.Warnings, f.Text)
		}
	}
	for _, r := range v.ReplicaRows {
		if r.Node == "" {
			v.Warnings = append(v.Warnings, "a replica is "+r.State)
		} else if r.State != status.InSync && r.State != unknown {
			v.Warnings = append(v.Warnings, "the replica on "+r.Node+" is "+r.State)
		}
	}
	if v.Used > v.Size/10*9 {
		v.Warnings = append(v.Warnings, "the volume has less than 10% free space")
	}
}

// detail is a volume with the additional data that only its own page shows.
type detail struct {
	volume
	Slowest, SlowestOfDay            []top.Request
	Snapshots                        []snapshot // newest first
	SlowestProblem, SnapshotsProblem error
}

type snapshot struct {
	Number      uint64
	Phase       string
	Time        time.Time
	Bytes, Sent uint64
	Automatic   bool
	Pins        []struct{}
}

const slowestShown = 6

func (s *sampler) detail(ctx context.Context, o sample, name string) (*detail, error) {
	i := slices.IndexFunc(o.Volumes, func(v volume) bool { return v.Volume.Volume == name })
	if i < 0 {
		return nil, fmt.Errorf("no pod of namespace %s serves a volume %s", s.namespace, name)
	}
	d := &detail{volume: o.Volumes[i]}
	get := func(path string, to any) error {
		b, err := s.sidecars.Get(ctx, d.Pod, path+"volume="+url.QueryEscape(name))
		if err != nil {
			return err
		}
		return json.Unmarshal(b, to)
	}
	d.SlowestProblem = get(fmt.Sprintf("/traces?last=1m&slowest=%d&", slowestShown), &d.Slowest)
	_ = get(fmt.Sprintf("/traces?last=24h&slowest=%d&", slowestShown), &d.SlowestOfDay) // an older sidecar keeps only a minute
	for _, requests := range [][]top.Request{d.Slowest, d.SlowestOfDay} {
		for i := range requests {
			requests[i].Pod = d.Pod
		}
		top.NameFiles(ctx, s.sidecars, requests)
	}
	d.SnapshotsProblem = get("/snapshots?", &d.Snapshots)
	slices.Reverse(d.Snapshots)
	return d, nil
}
