package ui

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/remora-storage/remora/cmd/internal/top"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/telemetry"
)

// overview is one sample of all volumes. It is immutable once built.
type overview struct {
	Volumes    []volume // volumes with warnings first
	Unanswered map[string]string
	Warned     int
	Used, Size uint64
	PerSecond  float64
}

type volume struct {
	status.Volume
	Pod, Node   string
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

func (s *Server) sample(ctx context.Context) (overview, error) {
	// Other clients share this sample, so one client must not cancel it. Each request has its own
	// timeout.
	ctx = context.WithoutCancel(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	if age := time.Since(s.sampledAt); age < shortestInterval {
		return s.last, nil
	} else if age > longestInterval {
		if _, err := s.top.Sample(ctx); err != nil {
			return overview{}, err
		}
		time.Sleep(shortestInterval)
	}
	now, err := s.top.Sample(ctx)
	if err != nil {
		return overview{}, err
	}
	report, err := s.cfg.Sidecars.Status(ctx)
	if err != nil {
		return overview{}, err
	}
	s.last, s.sampledAt = newOverview(report, now), time.Now()
	return s.last, nil
}

func newOverview(report status.Report, now top.Report) overview {
	o, hosted := overview{Unanswered: now.Unanswered}, map[string]status.Hosted{}
	for _, p := range report.Pods {
		for _, h := range p.Hosted {
			hosted[h.ID] = h
		}
	}
	for _, p := range report.Pods {
		for _, st := range p.Volumes {
			v := volume{Volume: st, Pod: p.Name, Node: p.Node}
			if i := slices.IndexFunc(now.Volumes, func(n top.Volume) bool { return n.Volume == st.Volume }); i >= 0 {
				v.Now = now.Volumes[i]
			}
			for _, op := range v.Now.Ops {
				v.PerSecond += op.PerSecond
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
	Slowest                          []telemetry.Request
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

func (s *Server) detail(ctx context.Context, o overview, name string) (*detail, error) {
	i := slices.IndexFunc(o.Volumes, func(v volume) bool { return v.Volume.Volume == name })
	if i < 0 {
		return nil, fmt.Errorf("no pod of namespace %s serves a volume %s", s.cfg.Namespace, name)
	}
	d := &detail{volume: o.Volumes[i]}
	get := func(path string, to any) error {
		b, err := s.cfg.Sidecars.Get(ctx, d.Pod, path+"volume="+url.QueryEscape(name))
		if err != nil {
			return err
		}
		return json.Unmarshal(b, to)
	}
	d.SlowestProblem = get(fmt.Sprintf("/traces?last=1m&slowest=%d&", slowestShown), &d.Slowest)
	d.SnapshotsProblem = get("/snapshots?", &d.Snapshots)
	slices.Reverse(d.Snapshots)
	return d, nil
}
