// Package reports keeps the latest health report of each sidecar and keeper on a node, and derives
// each process's recent activity from consecutive reports. A report counts for health.Expiry.
package reports

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/volume/health"
)

// Process is a sidecar or a keeper. Its address identifies it.
type Process struct {
	Tenant string
	Keeper bool
	Pod    string // UID of a sidecar's pod
}

// Report is the latest report of a process, and what the process did since the one before.
type Report struct {
	health.Process
	Rates   map[string]float64 // bytes written per second, by replica ID
	Working bool               // the process has background work

	at           time.Time
	backgroundAt time.Time // when Background last grew
}

// Fresh reports whether the report still counts.
func (r Report) Fresh() bool { return time.Since(r.at) <= health.Expiry }

// follow sets the activity of r from the process's previous report.
func (r *Report) follow(before Report) {
	if r.Background > before.Background {
		r.Working, r.backgroundAt = true, r.at
	} else { // one batch can outlast an interval
		r.Working = before.Working && r.at.Sub(before.backgroundAt) < health.Expiry
		r.backgroundAt = before.backgroundAt
	}
	r.Rates = map[string]float64{}
	seconds := max(r.at.Sub(before.at), time.Second).Seconds()
	for _, now := range r.Replicas {
		i := slices.IndexFunc(before.Replicas, func(old health.Replica) bool { return old.ID == now.ID })
		if i >= 0 && now.Written > before.Replicas[i].Written {
			r.Rates[now.ID] = float64(now.Written-before.Replicas[i].Written) / seconds
		}
	}
}

// Store holds the reports of a node. Its zero value is empty, and it is safe for concurrent use.
type Store struct {
	mu     sync.Mutex
	latest map[*Process]Report
}

// Put stores a report, in which volumes must be named by their IDs. It drops expired reports.
func (s *Store) Put(from *Process, p health.Process) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.latest == nil {
		s.latest = map[*Process]Report{}
	}
	maps.DeleteFunc(s.latest, func(_ *Process, r Report) bool { return !r.Fresh() })
	now := Report{Process: p, at: time.Now()}
	if before, known := s.latest[from]; known {
		now.follow(before)
	}
	s.latest[from] = now
}

// Latest returns the report of a process, or the zero Report. The caller must not modify its content.
func (s *Store) Latest(of *Process) Report {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.latest[of]
}

// All returns the reports, of which some may have expired. The caller must not modify their content.
func (s *Store) All() map[*Process]Report {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.latest)
}

// Usage returns how full a tenant's volume is, or the zero Usage if no sidecar reports it.
func (s *Store) Usage(tenant, id string) health.Usage {
	for p, r := range s.All() {
		if usage, ok := r.Remote[id]; ok && p.Tenant == tenant && r.Fresh() {
			return usage
		}
		for _, replica := range r.Replicas {
			if p.Tenant == tenant && replica.Volume == id && replica.Usage.Bytes > 0 && r.Fresh() {
				return replica.Usage
			}
		}
	}
	return health.Usage{}
}

// Blocked returns the blocked volumes of all processes, in a stable order.
func (s *Store) Blocked() (all []health.Blocked) {
	for _, r := range s.All() {
		if r.Fresh() {
			all = append(all, r.Blocked...)
		}
	}
	slices.SortFunc(all, func(a, b health.Blocked) int {
		return cmp.Or(cmp.Compare(a.Volume, b.Volume), cmp.Compare(a.Pod, b.Pod))
	})
	return all
}

// Merge returns a node's report with Replicas, Remote, Silent and Throttled set. If two processes report a
// replica or a remote mount, the newer report wins.
func (s *Store) Merge() health.Node {
	n := health.Node{Replicas: map[string]health.Replica{}, Remote: map[string]health.Usage{},
		Silent: map[string]time.Duration{}}
	all := s.All()
	oldestFirst := func(a, b *Process) int { return all[a].at.Compare(all[b].at) }
	for _, p := range slices.SortedFunc(maps.Keys(all), oldestFirst) {
		r := all[p]
		if !r.Fresh() {
			continue
		}
		for _, replica := range r.Replicas {
			replica.Written = 0
			n.Replicas[health.ReplicaKey(replica.Volume, replica.ID)] = replica
		}
		maps.Copy(n.Remote, r.Remote)
		if !p.Keeper && r.Throttled >= health.NotableThrottling {
			if n.Throttled == nil {
				n.Throttled = map[string]int{}
			}
			n.Throttled[p.Pod] = min(r.Throttled, 100)
		}
		if !p.Keeper { // a tenant's pod is not trusted to report a silent node
			continue
		}
		for node, silent := range r.Silent {
			least, seen := n.Silent[node]
			if !seen || silent < least {
				n.Silent[node] = silent
			}
		}
	}
	return n
}
