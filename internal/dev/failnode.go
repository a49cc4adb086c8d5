package dev

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	transition "github.com/remora-storage/remora/volume"
)

// A node failure is simulated in these steps:
//
//  1. All processes on the node get SIGKILL at once, and none is restarted.
//  2. The node's mounts are aborted and unmounted. Applications that use them get errors; on a real
//     node they would have died.
//  3. The node's disks are moved away, and deleted unless the user wants to keep them.
//  4. An empty node with a new name replaces the failed node.
//  5. The controller's rules decide on the failover of the node's pods (failover.go).
//  6. The node's pods start on the new node, which gets replicas of their volumes.
//  7. After the requested delay, the node counts as deleted, and the rules replace its other
//     replicas.

// Failure is the outcome of a simulated node failure.
type Failure struct {
	Node  string     `json:"node"`
	New   string     `json:"new"`   // the empty replacement node
	Kept  string     `json:"kept"`  // path of the kept disks; empty if they were deleted
	Pods  []MovedPod `json:"pods"`  // pods that ran on the failed node
	Found []string   `json:"found"` // messages about volumes that can no longer be served

	Decisions []Decision `json:"decisions,omitempty"`
}

// MovedPod is a pod that restarted on another node.
type MovedPod struct {
	Name string `json:"name"`
	// Mounted is the time from the pod's start until its volumes were mounted, or 0 if they were
	// not.
	Mounted time.Duration `json:"mounted"`
}

// fault is a node failure whose replicas are replaced after a delay. It is stored in DIR/placement.json.
type fault struct {
	Node string    `json:"node"`
	New  string    `json:"new"`
	Due  time.Time `json:"due"` // when the node's replicas are replaced
	Kept bool      `json:"kept"`
}

func (s *supervisor) failNode(ctx context.Context, node string, replaceAfter time.Duration, keep bool) (Failure, error) {
	s.failing.Lock()
	defer s.failing.Unlock()
	if !slices.Contains(s.nodes(), node) {
		return Failure{}, fmt.Errorf("%w %q; there are: %s", errUnknownNode, node, strings.Join(s.nodes(), ", "))
	}
	for _, o := range s.objects(ctx) {
		if keep && o.DesiredReplicas() == 1 && o.OwnerNode == node && !o.KeeperOwned() {
			return Failure{}, fmt.Errorf("--keep-disk: volume %s has its only replica on %s, and dev mode cannot move its pod back "+
				"there; fix: use a class with three replicas", title(o.Namespace, o.Name), node)
		}
	}
	s.cfg.Log.Warn("simulating node failure", "node", node)
	f, started, err := s.failOver(ctx, node, replaceAfter, keep)
	if err != nil {
		return f, err
	}
	s.triggerReconcile()
	wait := ctx
	if keep && slices.ContainsFunc(f.Decisions, func(d Decision) bool { return d.Forced }) {
		var cancel context.CancelFunc // the pod may need return-node, which waits for this call
		wait, cancel = context.WithTimeout(ctx, startLimit)
		defer cancel()
	}
	f.Pods, f.Found = s.awaitMoved(wait, started)
	for _, o := range s.objects(ctx) {
		if o.MajorityLost() && slices.ContainsFunc(o.Members, func(m v1alpha1.Member) bool { return m.Lost && m.Node == node }) {
			f.Found = append(f.Found, majorityLost(&o, s.layout))
		}
	}
	return f, nil
}

// failOver performs the steps of a node failure. It returns the pods that it started on the new
// node.
func (s *supervisor) failOver(ctx context.Context, node string, replaceAfter time.Duration, keep bool) (f Failure, started []*pod, err error) {
	pods, unlock := s.podsOn(node)
	defer unlock()
	s.changing.Lock()
	defer s.changing.Unlock()
	started = s.killAll(node, pods)
	f = Failure{Node: node, Pods: []MovedPod{}, Found: []string{}}
	if f.Kept, err = s.removeDisks(node, keep); err != nil {
		return f, nil, err
	}
	if f.New, err = s.replaceNode(node, replaceAfter, keep); err != nil {
		return f, nil, err
	}
	deadline := time.Now().Add(quorumWait)
	for _, p := range started {
		f.Decisions = append(f.Decisions, s.awaitFailover(ctx, p.wanted(), deadline))
	}
	for _, p := range pods {
		p.moveTo(f.New, slices.Contains(started, p))
	}
	if err := s.recordNodeFailure(ctx, node, f.New, keep); err != nil {
		return f, nil, err
	}
	s.replaceLost(ctx)
	return f, started, s.startMoved(started)
}

var errUnknownNode = errors.New("unknown node")

// podsOn returns the pods of a node with their life locks held, so that nothing else starts or
// stops them until unlock is called.
func (s *supervisor) podsOn(node string) (pods []*pod, unlock func()) {
	for _, p := range s.pods() {
		p.life.Lock()
		if p.wanted().node == node {
			pods = append(pods, p)
		} else {
			p.life.Unlock()
		}
	}
	return pods, func() {
		for _, p := range pods {
			p.life.Unlock()
		}
	}
}

// killAll kills all processes of a node and then cleans up their mounts. It returns the pods that
// were running.
func (s *supervisor) killAll(node string, pods []*pod) (started []*pod) {
	gone := s.keepers.take(node)
	for _, k := range gone {
		k.kill()
	}
	for _, p := range pods {
		if i := p.instance(); i != nil {
			i.kill()
			started = append(started, p)
		}
	}
	var clearing sync.WaitGroup
	for _, k := range gone {
		clearing.Go(k.end)
	}
	for _, p := range started {
		clearing.Go(func() {
			i := p.instance()
			for _, m := range i.mounts {
				if err := m.Abort(); err != nil {
					p.log.Error("cannot abort the FUSE connection", "mount", m.Target(), "err", err)
				}
			}
			if err := i.end(); err != nil {
				p.log.Error("cannot clean up the mounts of the killed pod", "err", err)
			}
			s.keepers.vacate(place{node, p.namespace})
		})
	}
	clearing.Wait()
	return started
}

// kill simulates the loss of the pod's node: it kills the sidecar and prevents restarts.
func (i *instance) kill() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.dead, i.leaving = true, true
	if i.sidecarProcess != nil {
		i.sidecarProcess.Kill()
	}
}

// removeDisks moves the node's directory out of DIR/nodes, and deletes it unless keep is set.
func (s *supervisor) removeDisks(node string, keep bool) (kept string, err error) {
	from, to := s.layout.node(node), s.layout.failed(node)
	if err := mkdir(s.layout.failed(""), 0o700); err != nil {
		return "", err
	}
	if err := os.Rename(from, to); err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", fmt.Errorf("move the disks of failed node %s: %w", node, err)
	}
	if keep {
		return to, nil
	}
	return "", os.RemoveAll(to)
}

// replaceNode replaces a failed node with an empty node in the placement, and returns the new
// node's name.
func (s *supervisor) replaceNode(node string, replaceAfter time.Duration, keep bool) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.placed
	name := p.newName()
	p.Nodes[slices.Index(p.Nodes, node)] = name
	p.Returned = slices.DeleteFunc(p.Returned, func(n string) bool { return n == node })
	p.Failed = append(p.Failed, node)
	for key, at := range p.Pods {
		if at == node {
			p.Pods[key] = name
		}
	}
	if replaceAfter > 0 {
		p.Faults = append(p.Faults, fault{node, name, time.Now().Add(replaceAfter), keep})
	}
	return name, p.save(s.layout.placement())
}

// startMoved starts pods on their new node. The caller holds each pod's life lock.
func (s *supervisor) startMoved(pods []*pod) error {
	var mu sync.Mutex
	var errs []error
	var all sync.WaitGroup
	for _, p := range pods {
		all.Go(func() {
			err := p.startLocked(context.WithoutCancel(s.ctx))
			mu.Lock()
			defer mu.Unlock()
			errs = append(errs, err)
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// awaitMoved waits until each pod is ready or cannot become ready. found explains the failures.
func (s *supervisor) awaitMoved(ctx context.Context, pods []*pod) (moved []MovedPod, found []string) {
	moved, found = make([]MovedPod, len(pods)), []string{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for n, p := range pods {
		all.Go(func() {
			begin := time.Now()
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			ready := make(chan error, 1)
			go func() { ready <- p.waitReady(ctx) }()
			moved[n].Name = p.title
			if lost := s.awaitReadyOrLost(ctx, p, ready); lost != "" {
				mu.Lock()
				found = append(found, lost)
				mu.Unlock()
				return
			}
			moved[n].Mounted = time.Since(begin)
		})
	}
	all.Wait()
	slices.Sort(found)
	return moved, found
}

// awaitReadyOrLost returns "" once the pod is ready, or the reason why it cannot become ready.
func (s *supervisor) awaitReadyOrLost(ctx context.Context, p *pod, ready chan error) string {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case err := <-ready:
			if err != nil {
				return fmt.Sprintf("pod %s: %v", p.title, err)
			}
			return ""
		case <-tick.C:
		}
		for _, v := range p.report(ctx).Volumes {
			if v.State == status.MajorityLost || v.State == status.Damaged {
				return fmt.Sprintf("pod %s is not mounted: volume %s is %s; see its log for recovery steps (%s)",
					p.title, v.Volume, v.State, p.sink.Path)
			}
		}
	}
}

// majorityLost returns the message for a volume that has lost its quorum, including how to recover
// it.
func majorityLost(o *v1alpha1.Volume, dir layout) string {
	if o.DesiredReplicas() == 1 {
		return fmt.Sprintf("volume %s has lost its only replica", title(o.Namespace, o.Name))
	}
	return fmt.Sprintf("volume %s has lost the majority of its disks (%s); "+
		"continue from a surviving replica with: remora dev accept-loss %s --accept-data-loss --dir %s",
		title(o.Namespace, o.Name), transition.Describe(o), title(o.Namespace, o.Name), dir)
}

// kept lists, for an error message, the nodes that return-node can bring back.
func (s *supervisor) kept() string {
	entries, _ := os.ReadDir(s.layout.failed(""))
	names := make([]string, 0, len(entries))
	for _, e := range entries {
		names = append(names, e.Name())
	}
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}

// returnNode brings back a failed node whose disks were kept, with the data that it had when it
// failed.
func (s *supervisor) returnNode(node string) error {
	s.failing.Lock()
	defer s.failing.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Contains(s.placed.Nodes, node) {
		return fmt.Errorf("node %s has not failed; failed nodes whose disks were kept: %s", node, s.kept())
	}
	if err := os.Rename(s.layout.failed(node), s.layout.node(node)); err != nil {
		return fmt.Errorf("node %s cannot come back: its disks were not kept (fail-node --keep-disk): %w", node, err)
	}
	s.placed.Nodes = append(s.placed.Nodes, node)
	s.placed.Returned = append(s.placed.Returned, node)
	s.placed.Failed = slices.DeleteFunc(s.placed.Failed, func(n string) bool { return n == node })
	s.placed.Faults = slices.DeleteFunc(s.placed.Faults, func(f fault) bool { return f.Node == node })
	s.triggerReconcile()
	return s.placed.save(s.layout.placement())
}

// newName returns a node name that has never been used.
func (p *podPlacement) newName() string {
	next := 0
	for _, name := range slices.Concat(p.Nodes, p.Failed) {
		if n, err := strconv.Atoi(strings.TrimPrefix(name, "node-")); err == nil {
			next = max(next, n+1)
		}
	}
	return fmt.Sprintf("node-%d", next)
}

// nodes returns the nodes that have not failed.
func (s *supervisor) nodes() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.placed.Nodes)
}

// triggerReconcile makes the reconcile loop run without waiting for its next tick.
func (s *supervisor) triggerReconcile() {
	select {
	case s.reconcileNow <- struct{}{}:
	default:
	}
}
