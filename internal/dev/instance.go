package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/dev/process"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

// instance is one incarnation of a pod: a UID, the pod's mounts, and the successive sidecars that
// serve them.
type instance struct {
	*pod
	uid    string
	mounts map[string]*holder.Mount // keyed by the volume's name in the pod; immutable
	ready  chan struct{}            // closed when all volumes are served for the first time
	ended  chan struct{}            // closed by the method end

	stopServer context.CancelFunc
	stopLoop   context.CancelFunc
	served     sync.WaitGroup // waits for the holder's server
	looped     sync.WaitGroup // waits for loop, awaitReady and watch

	mu      sync.Mutex
	cmd     process.Command
	serving map[string]bool // volumes that the current sidecar serves
	// unserved holds the time at which each volume lost its sidecar. Aborted volumes are removed.
	unserved map[string]time.Time
	// unservedSince is when the first volume lost its sidecar. It is zero while all volumes are
	// served.
	unservedSince time.Time
	history
}

// newInstance creates the pod's mounts and holder socket, and starts the sidecar loop.
func (p *pod) newInstance(ctx context.Context) (*instance, error) {
	i := &instance{
		pod: p, uid: newUID(), mounts: map[string]*holder.Mount{}, serving: map[string]bool{}, unserved: map[string]time.Time{},
		ready: make(chan struct{}), ended: make(chan struct{}),
	}
	want := p.wanted()
	if err := i.setCommand(want); err != nil {
		return nil, err
	}
	if err := p.makeDirs(want); err != nil {
		return nil, err
	}
	if err := p.s.ensureVolumes(ctx, want); err != nil {
		return nil, err
	}
	if err := p.s.joinShared(ctx, want, i.uid); err != nil {
		return nil, err
	}
	if err := p.s.certify(ctx, p.title, place{want.node, p.namespace}, p.name); err != nil {
		return nil, err
	}
	p.s.triggerReconcile()
	server := holder.NewServer(holder.Config{Log: p.log, Notify: i.notify})
	for _, v := range want.spec.Volumes {
		m, err := holder.Open(p.s.layout.mount(p.title, v.Name), holder.MountOptions{Volume: p.object(v.Name), AllowOther: true,
			Block: v.FSType != "", Log: p.log})
		if err != nil {
			return nil, errors.Join(err, i.closeMounts())
		}
		i.mounts[v.Name] = m
		if n := m.Hidden(); n > 0 {
			p.log.Warn("files were written to the mount point while no volume was mounted; they are not in the "+
				"volume and are hidden by the mount; stop remora dev to see them",
				"mount", m.Target(), "entries", n)
		}
		server.Add(v.Name, m)
	}
	l, err := holder.Listen(p.s.layout.holder(p.title))
	if err != nil {
		return nil, errors.Join(err, i.closeMounts())
	}
	i.run(ctx, server, l)
	return i, nil
}

// setCommand sets the command for all later sidecar starts.
func (i *instance) setCommand(want *podSpec) error {
	bucket, variables := i.s.cfg.Bucket.flags()
	cmd, err := sidecarCommand(want, i.s.layout, i.uid, slices.Concat(i.s.otlpVariables(i.title), variables))
	if err != nil {
		return err
	}
	cmd.Args = append(cmd.Args, "--identity=file:"+i.s.layout.identity(i.title))
	cmd.Args = slices.Concat(cmd.Args, bucket, i.s.cfg.SidecarArgs)
	i.mu.Lock()
	defer i.mu.Unlock()
	i.cmd = cmd
	return nil
}

func (p *pod) makeDirs(want *podSpec) error {
	l := p.s.layout
	errs := []error{
		mkdir(filepath.Join(string(l), "pods", p.title), 0o755),
		mkdir(l.disks(want.node, p.namespace), 0o700), mkdir(l.volumes(p.namespace), 0o700), mkdir(l.keys(p.namespace), 0o700), mkdir(l.run(p.title), 0o700),
	}
	for _, v := range want.spec.Volumes {
		errs = append(errs, mkdir(l.mount(p.title, v.Name), 0o755))
	}
	return errors.Join(errs...)
}

func (i *instance) run(ctx context.Context, server *holder.Server, l net.Listener) {
	serverCtx, stopServer := context.WithCancel(ctx)
	loopCtx, stopLoop := context.WithCancel(ctx)
	i.stopServer, i.stopLoop = stopServer, stopLoop
	i.served.Go(func() {
		if err := server.Serve(serverCtx, l); err != nil {
			i.log.Error("the holder's socket failed; restart the pod", "err", err)
		}
	})
	i.looped.Go(func() { i.loop(loopCtx) })
	i.looped.Go(func() { i.awaitReady(loopCtx) })
	i.looped.Go(func() { i.watch(loopCtx) })
}

// loop runs and restarts the sidecar until ctx is done, and then stops it.
func (i *instance) loop(ctx context.Context) {
	var wait restartDelay
	for {
		p, err := i.launch()
		if errors.Is(err, errNodeFailed) {
			<-ctx.Done()
			return
		}
		if err != nil {
			i.log.Error("cannot start the sidecar", "err", err)
		} else if !i.awaitEnd(ctx, p) {
			return
		}
		pause := wait.next(i.snapshot())
		i.reportEnd(p, err, pause)
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		// The volumes are unmounted, so there is nothing left to serve.
		if i.snapshot().left {
			<-ctx.Done()
			return
		}
	}
}

var errNodeFailed = errors.New("the node has failed")

// launch starts a sidecar.
func (i *instance) launch() (*process.Process, error) {
	program := i.sidecarProgram()
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.dead {
		return nil, errNodeFailed
	}
	p, err := i.s.spawner.Start(program, i.cmd, i.sink)
	if err != nil {
		return nil, err
	}
	i.sidecarProcess, i.program, i.started, i.respondedAt, i.allServed = p, program, time.Now(), time.Now(), false
	return p, nil
}

// awaitEnd waits for a sidecar to exit and returns true. If ctx is done first, it stops the sidecar
// and returns false.
func (i *instance) awaitEnd(ctx context.Context, p *process.Process) bool {
	defer i.recordExit()
	select {
	case <-p.Done:
		return true
	case <-ctx.Done():
		i.terminate(p)
		return false
	}
}

// terminate stops a sidecar gracefully, giving it time to persist its data.
func (i *instance) terminate(p *process.Process) {
	if p.Terminate(drainLimit) {
		i.log.Warn("sidecar did not exit in time and was killed", "pid", p.PID, "limit", drainLimit)
	} else if p.Err != nil {
		i.log.Warn("sidecar did not exit cleanly", "pid", p.PID, "err", p.Err)
	}
}

func (i *instance) reportEnd(p *process.Process, err error, pause time.Duration) {
	if err != nil {
		return // loop has already logged the error
	}
	h := i.snapshot()
	last := i.sink.TakeLast()
	if h.leaving {
		return
	}
	how := "exit code 0"
	if p.Err != nil {
		how = p.Err.Error()
	}
	switch {
	case h.allServed && h.swapping:
		i.log.Info("sidecar exited for an upgrade or rollback; starting its replacement", "pid", p.PID)
		return
	case h.allServed:
		i.log.Warn("the sidecar died; restarting it", "pid", p.PID, "err", how)
		return
	}
	i.log.Error("the sidecar died before it served its volumes; retrying", "pid", p.PID, "err", how, "retry", pause.String())
	for _, line := range last {
		i.s.console.Print(fmt.Sprintf("%s |   %s\n", i.title, line))
		i.setLastOutput(line)
	}
}

// awaitReady closes i.ready once every volume is served and the sidecar's /readyz succeeds.
func (i *instance) awaitReady(ctx context.Context) {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			if i.snapshot().allServed && i.s.getFromSidecar(ctx, i.title, "/readyz", io.Discard) == nil {
				close(i.ready)
				return
			}
		}
	}
}

// history is the state of an instance's sidecars. The loop, the watchdog and upgrades base their
// decisions on it.
type history struct {
	sidecarProcess *process.Process // nil while no sidecar runs
	program        string           // binary of the current or last sidecar
	started        time.Time        // start time of the current or last sidecar
	respondedAt    time.Time        // when the current sidecar last responded
	lastOutput     string           // last output line of a sidecar that died during startup
	died           int              // consecutive sidecars that died during startup
	swapping       bool             // an upgrade or rollback is in progress
	everServed     bool             // some sidecar has served all volumes
	allServed      bool             // the current or last sidecar served all volumes
	leaving        bool             // unmounting has begun
	left           bool             // unmounting is complete
	dead           bool             // the node has failed, so no sidecar may start
}

// snapshot returns a copy of the instance's history.
func (i *instance) snapshot() history {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.history
}

func (i *instance) recordExit() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.sidecarProcess = nil
	if !i.allServed {
		i.died++
	}
}

func (i *instance) setLastOutput(line string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.lastOutput = line
}

func (i *instance) sidecarPID() int {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.sidecarProcess == nil {
		return 0
	}
	return i.sidecarProcess.PID
}

// These are the delays before a sidecar is restarted.
const (
	// firstPause applies to a pod that has never been served. It doubles with each failed start.
	firstPause   = 500 * time.Millisecond
	longestPause = 5 * time.Second
	// leavePause applies during unmounting, when an exit is usually expected.
	leavePause = 200 * time.Millisecond
	// startApart is the minimum time between starts once the pod has been served. It doubles with
	// each failed start.
	startApart   = 50 * time.Millisecond
	longestApart = time.Second
)

// restartDelay computes the delay before a sidecar restart. Once a pod has been served, applications are
// blocked on its mounts, so the delay is only long enough to keep a crash loop from using a whole
// CPU.
type restartDelay struct{ failures int }

func (b *restartDelay) next(h history) time.Duration {
	switch {
	case h.leaving:
		return leavePause
	case h.everServed:
		b.failures = 0
		apart := backoff.Exponential{First: startApart, Max: longestApart}.Delay(max(h.died-1, 0))
		return max(0, apart-time.Since(h.started))
	}
	b.failures++
	return backoff.Exponential{First: firstPause, Max: longestPause}.Delay(b.failures - 1)
}
