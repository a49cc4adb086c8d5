package dev

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/webhook/spec"
)

// report queries all sidecars and keepers concurrently. For those that do not respond, it uses
// cached or expected values.
func (s *supervisor) report(ctx context.Context) status.Report {
	pods := s.pods()
	keepers := s.keepers.list()
	slices.SortFunc(keepers, func(a, b *keeper) int { return strings.Compare(a.title, b.title) })
	r := status.Report{Pods: make([]status.Pod, len(pods)+len(keepers))}
	var all sync.WaitGroup
	for n, p := range pods {
		all.Go(func() { r.Pods[n] = p.report(ctx) })
	}
	for n, k := range keepers {
		all.Go(func() { r.Pods[len(pods)+n] = k.report(ctx) })
	}
	all.Wait()
	s.fillReplicas(&r)
	return r
}

// fillReplicas updates the replica list of each volume with the status reported by the process that
// serves each replica.
func (s *supervisor) fillReplicas(r *status.Report) {
	type served struct {
		status.Hosted
		pod, node string
	}
	byID := map[string]served{}
	for _, p := range r.Pods {
		for _, h := range p.Hosted {
			if p.PID != nil {
				byID[h.ID] = served{h, p.Name, p.Node}
			}
		}
	}
	for _, p := range r.Pods {
		for v := range p.Volumes {
			for n := range p.Volumes[v].Replicas {
				to := &p.Volumes[v].Replicas[n]
				if h, ok := byID[to.ID]; ok && to.ID != "" && to.State != status.Lost {
					to.Pod, to.Node, to.State, to.MatchIndex, to.Missing, to.Kept, to.Full = h.pod, h.node, h.State, h.Applied, h.Missing, h.Kept, h.Full
					to.CatchUp = h.CatchUp
				}
			}
		}
	}
}

// statusTTL is how long a cached status stays valid while its sidecar is running but slow to
// respond.
const statusTTL = 5 * time.Second

// cachedStatus is the last status that a sidecar returned.
type cachedStatus struct {
	status.Pod
	pid int
	at  time.Time
}

// report returns the pod's status from its sidecar, or from cached and expected values if the
// sidecar does not respond. It adds what the sidecar cannot know: titles, mount paths and the PID.
func (p *pod) report(ctx context.Context) status.Pod {
	r := status.Pod{Name: p.title, Node: p.wanted().node, Volumes: []status.Volume{}, Hosted: []status.Hosted{}}
	silent := status.Offline
	if i := p.instance(); i != nil {
		if pid := i.sidecarPID(); pid != 0 {
			r.PID = &pid
			silent = p.refresh(ctx, pid)
		}
	}
	for _, v := range p.wanted().spec.Volumes {
		r.Volumes = append(r.Volumes, p.reportVolume(ctx, v.Name, silent))
	}
	if silent == "" {
		r.Hosted, r.Owned = p.lastHosted()
	}
	return r
}

// refresh fetches and caches the sidecar's status. It returns "" if the cached status is valid, and
// otherwise the state to show for the pod's volumes.
func (p *pod) refresh(ctx context.Context, pid int) (silent string) {
	var b bytes.Buffer
	fresh := cachedStatus{pid: pid, at: time.Now()}
	ok := p.s.getFromSidecar(ctx, p.title, "/status", &b) == nil && json.Unmarshal(b.Bytes(), &fresh.Pod) == nil
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case ok:
		p.known = &fresh
		return ""
	case p.known == nil || p.known.pid != pid:
		return status.Recovering // the sidecar is still starting
	case time.Since(p.known.at) < statusTTL:
		return ""
	default:
		return status.Offline
	}
}

// reportVolume returns the last reported status of a volume, or its expected status if there is no
// report. A non-empty silent is the state to show for an unresponsive sidecar.
func (p *pod) reportVolume(ctx context.Context, name, silent string) status.Volume {
	v, known := p.cachedVolume(name)
	if !known {
		v, known = p.expected(ctx, name)
		// The sidecar has not read the Volume object yet.
	} else if len(v.Replicas) == 0 {
		state := v.State
		v, _ = p.expected(ctx, name)
		v.State = state
	}
	if known && silent != "" && v.State != status.MajorityLost {
		v.State = silent
	}
	wanted, _ := p.wanted().spec.Find(name)
	v.Remote = v.Remote || wanted.HasRemoteMount()
	v.Name, v.Volume, v.Mount = name, p.object(name), p.s.layout.mount(p.title, name)
	// Allocate a new slice, so that the JSON is never null and the cached status is not modified.
	replicas := make([]status.Replica, 0, len(v.Replicas))
	for _, r := range v.Replicas {
		if r.Pod != "" {
			r.Pod = title(p.namespace, r.Pod)
		}
		if silent != "" && r.Pod == p.title && r.State != status.Lost {
			r.State = status.Offline
		}
		replicas = append(replicas, r)
	}
	v.Replicas = replicas
	return v
}

func (p *pod) lastHosted() ([]status.Hosted, []status.Volume) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.known == nil || p.known.Hosted == nil {
		return []status.Hosted{}, nil
	}
	return p.known.Hosted, p.known.Owned
}

func (p *pod) cachedVolume(name string) (status.Volume, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.known == nil {
		return status.Volume{}, false
	}
	for _, v := range p.known.Volumes {
		if v.Name == name {
			return v, true
		}
	}
	return status.Volume{}, false
}

// expected derives a volume's status from the manifest and the Volume object. opened is false if no
// sidecar has ever opened the volume.
func (p *pod) expected(ctx context.Context, name string) (v status.Volume, opened bool) {
	spec, _ := p.wanted().spec.Find(name)
	v = status.Volume{State: status.Pending, Size: uint64(spec.Size)}
	object, err := authority.Files{Dir: p.s.layout.volumes(p.namespace)}.Get(ctx, p.object(name))
	if err == nil && object.Phase == v1alpha1.VolumeReady {
		v.Epoch, opened = object.Epoch, true
	}
	if err == nil && object.MajorityLost() {
		v.State = status.MajorityLost
	}
	for _, m := range object.Members {
		r := status.Replica{ID: m.Replica, Node: m.Node, Role: m.Role, Witness: m.Witness, State: status.Offline, Pod: m.Pod}
		if m.Witness && m.Role == status.Voter {
			r.Role = status.Witness
		}
		if m.Pod == "" && m.Node == p.wanted().node {
			r.Pod = p.name
		}
		if m.Lost {
			r.State = status.Lost
		}
		v.Replicas = append(v.Replicas, r)
	}
	voters := max(spec.Voters(), 1)
	if err == nil {
		voters = object.Voters()
	}
	for n := len(v.Replicas); n < voters; n++ {
		r := status.Replica{Role: status.Voter, State: status.Offline}
		if n == 0 {
			r.Pod, r.Node = p.name, p.wanted().node
		}
		v.Replicas = append(v.Replicas, r)
	}
	return v, opened
}

// welcome returns the startup message that is printed once all volumes are mounted.
func (s *supervisor) welcome() string {
	var b strings.Builder
	fmt.Fprint(&b, "\nAll volumes are mounted:\n\n")
	t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	var first *pod
	for _, p := range s.pods() {
		for _, v := range p.wanted().spec.Volumes {
			fmt.Fprintf(t, "  %s\t%s\t%s\n", p.object(v.Name), humanSize(uint64(v.Size)), s.layout.mount(p.title, v.Name))
		}
		if first == nil {
			first = p
		}
	}
	_ = t.Flush() // writes to a strings.Builder cannot fail
	if first == nil {
		fmt.Fprint(&b, "  (none: every workload is scaled to zero)\n\nCtrl-C stops.\n\n")
		return b.String()
	}
	mount := s.layout.mount(first.title, first.wanted().spec.Volumes[0].Name)
	fmt.Fprintf(&b, `
Try in another terminal:

  cp -r /etc %[2]s && du -sh %[2]s
  %[1]s status --dir %[3]s
  %[1]s dev restart-pod %[4]s --dir %[3]s
  kill -9 <PID of status>      # I/O pauses until the sidecar has restarted
%[7]s
Traces of every I/O: %[5]s
Logs: %[6]s
%[8]s
Ctrl-C stops. The data stays in %[3]s and is used again at the next start.

`, cmp.Or(s.cfg.Command, "remora"), mount, string(s.layout), first.title, s.otlp(first.title),
		strings.Join(append([]string{s.layout.log(first.title)}, s.cfg.Links...), "\n"), s.nodeHint(first), s.bucketHint())
	return b.String()
}

// nodeHint returns a line that suggests trying fail-node, provided that all of the pod's volumes
// would survive it.
func (s *supervisor) nodeHint(p *pod) string {
	want := p.wanted()
	if slices.ContainsFunc(want.spec.Volumes, func(v spec.Volume) bool { return v.Replicas < 2 }) {
		return ""
	}
	return fmt.Sprintf("  %s dev fail-node %s --dir %s      # lose the node and its disk; the pod moves to a new node\n",
		cmp.Or(s.cfg.Command, "remora"), want.node, s.layout)
}
