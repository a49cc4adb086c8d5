package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/remora-storage/remora/internal/dev/process"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

// supervisor is a running `remora dev`.
type supervisor struct {
	cfg          Config
	layout       layout
	lock         *os.File
	spawner      *process.Spawner
	console      *process.Console
	groups       [][]*pod        // pods, grouped by workload
	ordered      []bool          // whether each group starts its pods in order
	exe          string          // path of the running binary
	stopping     chan struct{}   // closed when Run begins to shut down
	ctx          context.Context // the context of Run
	issuer       *issuer
	keepers      *keepers
	reconcileNow chan struct{} // wakes the reconcile loop
	// failing is held during a node failure or return, until the affected pods are ready. Acquire
	// it before pod.life.
	failing sync.Mutex
	// changing is held while the set of nodes changes and during reconciliation, so that no keeper
	// starts on a failing node. Acquire it after pod.life.
	changing sync.Mutex
	// joining serializes joinShared, which a failover calls while it holds changing.
	joining sync.Mutex

	mu     sync.Mutex
	placed *podPlacement
}

// Run runs the workloads until ctx is done, and returns nil after a clean shutdown. It returns
// early on an error that a retry cannot fix. All volumes are unmounted when it returns.
func Run(ctx context.Context, cfg Config) (err error) {
	if err := cfg.validate(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	bucketLater, err := cfg.checkBucket(ctx)
	if err != nil {
		return err
	}
	s, err := open(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	if err := s.checkSnapshots(ctx); err != nil {
		return err
	}
	var work, scheduled sync.WaitGroup
	up := make(chan struct{})
	s.ctx = ctx
	if err := s.serveControl(ctx, &work); err != nil {
		return err
	}
	work.Go(func() { s.reconcile(ctx) })
	if bucketLater {
		work.Go(func() { s.awaitBucket(ctx) })
	}
	var failure error
	work.Go(func() {
		if err := s.bringUp(ctx); err != nil && ctx.Err() == nil {
			failure = err
			cancel()
		}
		close(up)
	})
	for _, o := range cfg.Schedules {
		scheduled.Go(func() { s.followSchedule(ctx, o, up) })
	}
	scheduled.Go(func() { s.followClassSchedules(ctx, up) })
	<-ctx.Done()
	s.cfg.Log.Info("stopping all pods")
	// Wait before unmounting, because the after hooks of a snapshot need the mounts.
	scheduled.Wait()
	close(s.stopping)
	s.removeReadyFile()
	stopErr := s.stopAll()
	s.keepers.close()
	work.Wait()
	return errors.Join(failure, stopErr)
}

// open locks the dev directory, cleans up after a killed supervisor, and assigns the pods to nodes.
func open(ctx context.Context, cfg Config) (*supervisor, error) {
	l, lock, err := openLayout(cfg.Dir)
	if err != nil {
		return nil, err
	}
	s := &supervisor{cfg: cfg, layout: l, lock: lock, stopping: make(chan struct{}), reconcileNow: make(chan struct{}, 1)}
	s.keepers = newKeepers(s)
	s.exe, _ = os.Executable()
	if err := s.checkReadyFile(); err != nil {
		lock.Close()
		return nil, err
	}
	if _, err := holder.Sweep(string(l), cfg.Log); err != nil {
		cfg.Log.Error("cannot clear all stale mounts", "err", err)
	}
	if err = l.prepare(); err != nil {
		err = unusable(cfg.Dir, err)
	} else if s.issuer, err = newIssuer(l); err == nil {
		err = s.place(ctx)
	}
	if err != nil {
		lock.Close()
		return nil, err
	}
	return s, nil
}

func (s *supervisor) place(ctx context.Context) error {
	placed, err := loadPlacement(s.layout.placement())
	if err != nil {
		return err
	}
	placed.homes = s.layout.homes(ctx)
	groups, err := expand(s.cfg.Workloads, s.cfg.Nodes, placed, s.cfg.Log)
	if err != nil {
		return err
	}
	if len(groups) == 0 {
		return errors.New("nothing to run: no workload in the manifests has Remora volumes; " +
			"annotate its pod template with remora.dev/volumes: NAME and NAME.remora.dev/size: 1Gi, " +
			"or set storageClassName: remora in its claim")
	}
	if err := checkSizes(ctx, groups, s.layout); err != nil {
		return err
	}
	// Check before saving the placement, because a pod must run on the node where its volume is
	// restored.
	for _, g := range groups {
		for _, p := range g.pods {
			if err := s.layout.checkRestores(ctx, p); err != nil {
				return err
			}
		}
	}
	if err := placed.save(s.layout.placement()); err != nil {
		return unusable(s.cfg.Dir, err)
	}
	s.placed = placed
	s.spawner, s.console = process.NewSpawner(), process.NewConsole(s.cfg.Console)
	for _, g := range groups {
		var pods []*pod
		for _, spec := range g.pods {
			pods = append(pods, newPod(s, spec))
		}
		s.groups, s.ordered = append(s.groups, pods), append(s.ordered, g.ordered)
	}
	return s.forgetOwners(ctx)
}

func (s *supervisor) close() error {
	s.spawner.Close()
	s.console.Close()
	return s.lock.Close()
}

// pods returns all pods in the order of the manifests.
func (s *supervisor) pods() []*pod { return slices.Concat(s.groups...) }

// program returns the binary to run as sidecar. By default that is the path of the running binary,
// or /proc/self/exe if the file has since been replaced, so that a restart cannot change the
// version by accident.
func (s *supervisor) program() string {
	if s.cfg.Program != "" {
		return s.cfg.Program
	}
	const self = "/proc/self/exe"
	there, err := os.Stat(s.exe)
	own, errOwn := os.Stat(self)
	if err != nil || errOwn != nil || !os.SameFile(there, own) {
		return self
	}
	return s.exe
}

// otlp returns the trace endpoint of a pod.
func (s *supervisor) otlp(pod string) string {
	return cmp.Or(s.cfg.OTLP, "file:"+s.layout.traces(pod))
}

// otlpVariables returns the environment variables, as NAME=VALUE, that configure trace export for a
// pod's sidecar.
func (s *supervisor) otlpVariables(pod string) []string {
	if s.cfg.OTLP != "" {
		return s.cfg.Variables
	}
	return append(slices.Clone(s.cfg.Variables), otlpVariable+"="+s.otlp(pod))
}

// bringUp starts all workloads concurrently. Once all pods are ready, it writes the ready file and
// prints the startup message.
func (s *supervisor) bringUp(ctx context.Context) error {
	errs := make([]error, len(s.groups))
	var all sync.WaitGroup
	for n := range s.groups {
		all.Go(func() { errs[n] = s.bringUpGroup(ctx, n) })
	}
	all.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if s.cfg.ReadyFile != "" {
		if err := writeFile(s.cfg.ReadyFile, []byte("ready\n")); err != nil {
			return fmt.Errorf("--ready-file %s: %w", s.cfg.ReadyFile, err)
		}
	}
	fmt.Fprint(s.cfg.Out, s.welcome())
	return nil
}

func (s *supervisor) bringUpGroup(ctx context.Context, n int) error {
	for _, p := range s.groups[n] {
		if err := p.start(ctx); err != nil {
			return err
		}
		if s.ordered[n] {
			if err := p.waitReady(ctx); err != nil {
				return err
			}
			p.log.Info("pod is ready", "node", p.wanted().node)
		}
	}
	for _, p := range s.groups[n] {
		if err := p.waitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

// checkReadyFile removes a ready file left by an earlier run, and rejects an unusable path before
// any pod starts.
func (s *supervisor) checkReadyFile() error {
	if s.cfg.ReadyFile == "" {
		return nil
	}
	if st, err := os.Stat(filepath.Dir(s.cfg.ReadyFile)); err != nil || !st.IsDir() {
		return fmt.Errorf("--ready-file %s: its directory does not exist; create it, or choose another path", s.cfg.ReadyFile)
	}
	if err := os.Remove(s.cfg.ReadyFile); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("--ready-file %s: cannot remove the existing file: %w", s.cfg.ReadyFile, err)
	}
	return nil
}

func (s *supervisor) removeReadyFile() {
	if s.cfg.ReadyFile == "" {
		return
	}
	if err := os.Remove(s.cfg.ReadyFile); err != nil && !errors.Is(err, os.ErrNotExist) {
		s.cfg.Log.Error("cannot remove the ready file", "err", err)
	}
}

// stopAll stops all pods. Each phase of stopping completes for all pods before the next begins.
func (s *supervisor) stopAll() error {
	instances := s.instances()
	each(instances, (*instance).unmountDisks)
	each(instances, (*instance).unmountFiles)
	var mu sync.Mutex
	var errs []error
	each(instances, func(i *instance) {
		err := i.end()
		mu.Lock()
		defer mu.Unlock()
		errs = append(errs, err)
	})
	return errors.Join(errs...)
}

// instances waits for starts and restarts in progress, and returns all running instances. No new
// start begins once the context of Run is done.
func (s *supervisor) instances() []*instance {
	var all []*instance
	for _, p := range s.pods() {
		if i := p.settled(); i != nil {
			all = append(all, i)
		}
	}
	return all
}

func each(instances []*instance, do func(*instance)) {
	var all sync.WaitGroup
	for _, i := range instances {
		all.Go(func() { do(i) })
	}
	all.Wait()
}

// restart restarts the pod or keeper with the given title.
func (s *supervisor) restart(ctx context.Context, title string) error {
	if k := s.keepers.find(title); k != nil {
		_, err := k.restart(ctx, "")
		return err
	}
	p, err := s.pod(title)
	if err != nil {
		return err
	}
	return p.restart(ctx)
}

// pod returns the pod with the given title.
func (s *supervisor) pod(title string) (*pod, error) {
	var known []string
	for _, p := range s.pods() {
		if p.title == title {
			return p, nil
		}
		known = append(known, p.title)
	}
	return nil, fmt.Errorf("%w %q; there are: %s", errUnknownPod, title, strings.Join(known, ", "))
}

var errUnknownPod = errors.New("unknown pod")

// reread reloads the manifests and returns the pod's new spec. It returns nil if Config.Reload is
// not set.
func (s *supervisor) reread(ctx context.Context, title string) (*podSpec, error) {
	if s.cfg.Reload == nil {
		return nil, nil
	}
	workloads, err := s.cfg.Reload()
	if err != nil {
		return nil, fmt.Errorf("pod %s was not changed: cannot reload the manifests: %w", title, err)
	}
	placed, err := loadPlacement(s.layout.placement())
	if err != nil {
		return nil, err
	}
	placed.homes = s.layout.homes(ctx)
	groups, err := expand(workloads, s.cfg.Nodes, placed, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	for _, g := range groups {
		for _, p := range g.pods {
			if p.title == title {
				return p, checkSizes(ctx, []podGroup{{pods: []*podSpec{p}}}, s.layout)
			}
		}
	}
	return nil, fmt.Errorf("pod %s is no longer in the manifests; add it back, or restart remora dev", title)
}
