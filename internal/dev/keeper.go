package dev

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/dev/process"
	"github.com/remora-storage/remora/sidecar/status"
)

// place is one tenant's storage on one node. It is served either by a keeper or by the tenant's
// pods on that node.
type place struct{ node, namespace string }

// keeper runs a sidecar without mounts, which serves the replicas at a place where no pod runs.
type keeper struct {
	s     *supervisor
	at    place
	name  string // pod name under which the keeper appears in Volume objects
	title string
	log   *slog.Logger
	sink  *process.Sink
	stop  context.CancelFunc
	done  chan struct{} // closed when loop has returned

	mu             sync.Mutex
	sidecarProcess *process.Process
	binary         string // binary set by an upgrade; empty means the supervisor's
	dead           bool   // the node has failed, so no process may start
	known          *cachedStatus
}

// keeperName returns the name of a node's keeper within its tenant.
func keeperName(node string) string { return "keeper-" + node }

func newKeeper(s *supervisor, at place) *keeper {
	k := &keeper{s: s, at: at, name: keeperName(at.node), done: make(chan struct{})}
	k.title = title(at.namespace, k.name)
	k.log = s.cfg.Log.With("keeper", k.title)
	k.sink = &process.Sink{Path: s.layout.log(k.title), Prefix: k.title, Console: s.console}
	return k
}

// start runs the keeper in the background until end or kill is called.
func (k *keeper) start(ctx context.Context) error {
	l := k.s.layout
	for _, dir := range []string{l.disks(k.at.node, k.at.namespace), l.run(k.title)} {
		if err := mkdir(dir, 0o700); err != nil {
			return err
		}
	}
	if err := k.s.certify(ctx, k.title, k.at, k.name); err != nil {
		return err
	}
	ctx, k.stop = context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer close(k.done)
		k.loop(ctx)
	}()
	return nil
}

func (k *keeper) command() process.Command {
	l := k.s.layout
	bucket, variables := k.s.cfg.Bucket.flags()
	return process.Command{
		Args: append([]string{"sidecar", "--mode=dev", "--keeper", "--disks=" + l.disks(k.at.node, k.at.namespace), "--listen=unix:" + l.sidecar(k.title),
			"--authority=file:" + l.volumes(k.at.namespace), "--keys=file:" + l.keys(k.at.namespace), "--identity=file:" + l.identity(k.title)},
			append(bucket, k.s.cfg.SidecarArgs...)...),
		Env: append([]string{"PATH=" + os.Getenv("PATH"), "HOME=/root", "POD_NAME=" + k.name, "POD_NAMESPACE=" + k.at.namespace, "POD_UID=" + k.name,
			"NODE_NAME=" + k.at.node}, append(k.s.otlpVariables(k.title), variables...)...),
	}
}

// loop runs and restarts the keeper's process until ctx is done.
func (k *keeper) loop(ctx context.Context) {
	var wait restartDelay
	for {
		began := time.Now()
		p, err := k.launch()
		if err != nil {
			k.log.Error("cannot start the keeper", "err", err)
		} else if p == nil || !k.awaitEnd(ctx, p) {
			return
		} else {
			k.log.Warn("keeper exited; restarting it", "pid", p.PID, "err", p.Err)
		}
		pause := wait.next(history{everServed: time.Since(began) > longestPause, started: began})
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// launch starts the keeper's process. It returns nil if the node has failed.
func (k *keeper) launch() (*process.Process, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.dead {
		return nil, nil
	}
	p, err := k.s.spawner.Start(cmp.Or(k.binary, k.s.program()), k.command(), k.sink)
	if err == nil {
		k.sidecarProcess = p
	}
	return p, err
}

func (k *keeper) awaitEnd(ctx context.Context, p *process.Process) (again bool) {
	defer func() {
		k.mu.Lock()
		k.sidecarProcess = nil
		k.mu.Unlock()
	}()
	select {
	case <-p.Done:
		return true
	case <-ctx.Done():
		if p.Terminate(drainLimit) {
			k.log.Warn("keeper did not exit in time and was killed", "pid", p.PID, "limit", drainLimit)
		}
		return false
	}
}

// end stops the keeper gracefully, and returns once its disk directories are released.
func (k *keeper) end() {
	k.stop()
	<-k.done
}

// kill simulates the loss of the keeper's node: it kills the process and prevents restarts. It does
// not wait for the exit.
func (k *keeper) kill() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dead = true
	if k.sidecarProcess != nil {
		k.sidecarProcess.Kill()
	}
}

// restart restarts the keeper, with a new binary unless binary is empty, and waits until the new
// process responds.
func (k *keeper) restart(ctx context.Context, binary string) (pause time.Duration, err error) {
	k.mu.Lock()
	old := k.sidecarProcess
	k.binary = cmp.Or(binary, k.binary)
	k.mu.Unlock()
	begin := time.Now()
	if old != nil {
		old.Terminate(drainLimit)
	}
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	for {
		if pid := k.pid(); pid != 0 && (old == nil || pid != old.PID) && k.s.getFromSidecar(ctx, k.title, "/status", new(bytes.Buffer)) == nil {
			return time.Since(begin), nil
		}
		select {
		case <-ctx.Done():
			return 0, fmt.Errorf("keeper %s is not responding (log: %s): %w", k.title, k.sink.Path, ctx.Err())
		case <-time.After(5 * time.Millisecond):
		}
	}
}

func (k *keeper) pid() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.sidecarProcess == nil {
		return 0
	}
	return k.sidecarProcess.PID
}

// report returns the keeper's status. If the keeper does not respond, it uses a recent cached
// status.
func (k *keeper) report(ctx context.Context) status.Pod {
	r := status.Pod{Name: k.title, Node: k.at.node, Volumes: []status.Volume{}, Hosted: []status.Hosted{}}
	pid := k.pid()
	if pid == 0 {
		return r
	}
	r.PID = &pid
	var b bytes.Buffer
	fresh := cachedStatus{pid: pid, at: time.Now()}
	ok := k.s.getFromSidecar(ctx, k.title, "/status", &b) == nil && json.Unmarshal(b.Bytes(), &fresh.Pod) == nil
	k.mu.Lock()
	defer k.mu.Unlock()
	if ok {
		k.known = &fresh
	}
	if k.known != nil && k.known.pid == pid && time.Since(k.known.at) < statusTTL && k.known.Hosted != nil {
		r.Hosted, r.Owned = k.known.Hosted, k.known.Owned
	}
	return r
}

// keepers is the set of running keepers.
type keepers struct {
	s *supervisor
	// handover is held while a keeper hands its place over to a pod, so that handovers happen one
	// at a time. Acquire it before mu.
	handover sync.Mutex

	mu      sync.Mutex
	running map[place]*keeper
	pods    map[place]int // number of pods running or starting at each place
	closed  bool
}

func newKeepers(s *supervisor) *keepers {
	return &keepers{s: s, running: map[place]*keeper{}, pods: map[place]int{}}
}

// occupy claims a place for a pod. If a keeper runs there, occupy waits for the other voters of its
// volumes to catch up, and then stops it.
func (ks *keepers) occupy(ctx context.Context, at place) {
	ks.handover.Lock()
	defer ks.handover.Unlock()
	ks.mu.Lock()
	k := ks.running[at]
	ks.mu.Unlock()
	if k != nil {
		ks.s.awaitOtherVoters(ctx, k.title)
	}
	ks.mu.Lock()
	ks.pods[at]++
	k = ks.running[at]
	delete(ks.running, at)
	ks.mu.Unlock()
	if k != nil {
		k.log.Info("stopping keeper so that a pod can take over its replicas")
		k.end()
	}
}

// reserve claims a place that has no keeper, so that none is started there.
func (ks *keepers) reserve(at place) {
	ks.mu.Lock()
	defer ks.mu.Unlock()
	ks.pods[at]++
}

// vacate releases a pod's claim on a place. The reconcile loop then starts a keeper there if one is
// needed.
func (ks *keepers) vacate(at place) {
	ks.mu.Lock()
	defer ks.mu.Unlock()
	if ks.pods[at]--; ks.pods[at] <= 0 {
		delete(ks.pods, at)
	}
}

// want starts a keeper at each of the places that has neither a keeper nor a pod.
func (ks *keepers) want(ctx context.Context, places map[place]bool) {
	if !ks.handover.TryLock() {
		// A handover is in progress. The next reconciliation will retry.
		return
	}
	defer ks.handover.Unlock()
	for at := range places {
		ks.mu.Lock()
		if ks.closed || ks.running[at] != nil || ks.pods[at] > 0 {
			ks.mu.Unlock()
			continue
		}
		k := newKeeper(ks.s, at)
		err := k.start(ctx)
		if err == nil {
			ks.running[at] = k
		}
		ks.mu.Unlock()
		if err != nil {
			k.log.Error("cannot start a keeper", "err", err)
			continue
		}
		k.log.Info("started a keeper to serve replicas on a node without a pod", "node", at.node)
	}
}

// take removes a node's keepers from the set and returns them.
func (ks *keepers) take(node string) (taken []*keeper) {
	ks.mu.Lock()
	defer ks.mu.Unlock()
	for at, k := range ks.running {
		if at.node == node {
			taken = append(taken, k)
			delete(ks.running, at)
		}
	}
	return taken
}

func (ks *keepers) list() (all []*keeper) {
	ks.mu.Lock()
	defer ks.mu.Unlock()
	for _, k := range ks.running {
		all = append(all, k)
	}
	return all
}

// find returns the keeper with the given title, or nil.
func (ks *keepers) find(title string) *keeper {
	for _, k := range ks.list() {
		if k.title == title {
			return k
		}
	}
	return nil
}

// close stops all keepers and prevents new ones from starting.
func (ks *keepers) close() {
	ks.handover.Lock()
	defer ks.handover.Unlock()
	ks.mu.Lock()
	ks.closed = true
	ks.mu.Unlock()
	var all sync.WaitGroup
	for _, k := range ks.list() {
		all.Go(k.end)
	}
	all.Wait()
}

// hasDisks reports whether a place has any disk directories.
func (l layout) hasDisks(at place) bool {
	found, err := filepath.Glob(filepath.Join(l.disks(at.node, at.namespace), "disk-*"))
	return err == nil && len(found) > 0
}
