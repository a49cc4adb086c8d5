package dev

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/dev/process"
)

// pod is a pod that dev mode runs. It persists across its instances.
type pod struct {
	podSpec // read node, template and spec through wanted, which locks mu
	s       *supervisor
	log     *slog.Logger
	sink    *process.Sink

	life     sync.Mutex // held while an instance is created or stopped
	occupies bool       // the pod has taken its place from keepers; guarded by life

	mu      sync.Mutex
	current *instance     // nil before the first start and after the last stop
	known   *cachedStatus // last status from a sidecar of any instance
	binary  string        // binary set by an upgrade; empty means the supervisor's
}

func newPod(s *supervisor, spec *podSpec) *pod {
	return &pod{
		podSpec: *spec, s: s, log: s.cfg.Log.With("pod", spec.title),
		sink: &process.Sink{Path: s.layout.log(spec.title), Prefix: spec.title, Console: s.console},
	}
}

// instance returns the pod's current instance, or nil.
func (p *pod) instance() *instance {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.current
}

func (p *pod) setInstance(i *instance) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.current = i
}

// wanted returns a copy of the pod's desired state from the manifests.
func (p *pod) wanted() *podSpec {
	p.mu.Lock()
	defer p.mu.Unlock()
	spec := p.podSpec
	return &spec
}

// sidecarProgram returns the binary for the pod's next sidecar.
func (p *pod) sidecarProgram() string {
	p.mu.Lock()
	binary := p.binary
	p.mu.Unlock()
	return cmp.Or(binary, p.s.program())
}

// start creates a new instance, without waiting for it to become ready.
func (p *pod) start(ctx context.Context) error {
	p.life.Lock()
	defer p.life.Unlock()
	return p.startLocked(ctx)
}

func (p *pod) startLocked(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	// A restarted pod still holds its claim on the place.
	if p.instance() == nil && !p.occupies {
		p.s.keepers.occupy(ctx, place{p.wanted().node, p.namespace})
		p.occupies = true
	}
	// Cancellation must not stop the instance, because its volumes have to be unmounted first.
	i, err := p.newInstance(context.WithoutCancel(ctx))
	if err != nil {
		return fmt.Errorf("pod %s: %w", p.title, err)
	}
	p.setInstance(i)
	return nil
}

// waitReady waits until an instance of the pod serves all its volumes.
func (p *pod) waitReady(ctx context.Context) error {
	tick := time.NewTicker(waitingEvery)
	defer tick.Stop()
	for {
		i := p.settled()
		if i == nil {
			return fmt.Errorf("pod %s was stopped", p.title)
		}
		select {
		case <-i.ready:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-i.ended: // the pod was restarted; wait for the new instance
		case <-tick.C:
			p.log.Info("still waiting for the sidecar to serve the pod's volumes", "log", p.sink.Path)
		}
	}
}

// waitingEvery is how often waitReady logs that it is still waiting.
const waitingEvery = 10 * time.Second

// settled waits for any start or restart in progress, and returns the current instance.
func (p *pod) settled() *instance {
	p.life.Lock()
	defer p.life.Unlock()
	return p.instance()
}

// restart deletes and recreates the pod, and waits until its volumes are served.
func (p *pod) restart(ctx context.Context) error {
	if err := p.replace(ctx); err != nil {
		return err
	}
	return p.waitReady(ctx)
}

// replace stops the current instance and starts a new one. Once it has begun, it ignores the
// cancellation of ctx: the client may have disconnected, and a shutdown of the supervisor waits for
// p.life.
func (p *pod) replace(ctx context.Context) error {
	p.life.Lock()
	defer p.life.Unlock()
	i := p.instance()
	if i == nil {
		return fmt.Errorf("pod %s has not been started yet: pods of a StatefulSet start one after another", p.title)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := p.reload(ctx); err != nil {
		return err
	}
	p.log.Info("restarting the pod")
	i.unmount()
	err := i.end()
	return errors.Join(err, p.startLocked(context.WithoutCancel(ctx)))
}

func newUID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // crypto/rand.Read never fails
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[0:4], b[4:6], b[6:8], b[8:10], b[10:16])
}

// reload updates the pod from the current manifests. If they are invalid, the pod is left
// unchanged.
func (p *pod) reload(ctx context.Context) error {
	want, err := p.s.reread(ctx, p.title)
	if err != nil || want == nil {
		return err
	}
	p.want(want)
	return nil
}

// reloadRunning is like reload, for an instance that keeps running. The instance keeps its mounts,
// so its set of volumes must not change.
func (p *pod) reloadRunning(ctx context.Context, i *instance) error {
	want, err := p.s.reread(ctx, p.title)
	if err != nil || want == nil {
		return err
	}
	same := len(want.spec.Volumes) == len(i.mounts)
	for _, v := range want.spec.Volumes {
		same = same && i.mounts[v.Name] != nil && i.mounts[v.Name].Block() == (v.FSType != "")
	}
	if !same {
		return fmt.Errorf("pod %s was not changed: its set of volumes differs in the manifests, which requires: "+
			"remora dev restart-pod %s", p.title, p.title)
	}
	if err := i.setCommand(want); err != nil {
		return err
	}
	if err := p.s.joinShared(ctx, want, i.uid); err != nil { // the owner takes the size from the Volume
		return err
	}
	p.want(want)
	return nil
}

func (p *pod) want(spec *podSpec) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.template, p.spec = spec.template, spec.spec
}

// moveTo sets the node of the pod's next instance. If starts is set, it also reserves the new place
// so that no keeper starts there. The caller holds p.life.
func (p *pod) moveTo(node string, starts bool) {
	p.mu.Lock()
	p.node = node
	p.mu.Unlock()
	if p.occupies = starts; starts {
		p.s.keepers.reserve(place{node, p.namespace})
	}
}
