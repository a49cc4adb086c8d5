package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"

	semconv "go.opentelemetry.io/otel/semconv/v1.37.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/internal/cluster/node/host"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/webhook/spec"
)

// The kubelet may kill a sidecar before the kernel has written back the dirty pages of disks and mapped files. The
// plugin still has the FUSE connections, and runs a stand-in: a sidecar that uses the pod's socket and disk
// directories until the write-back has ended. For its peers, that is a restart of the pod's sidecar.

// standInPatience is how long a stand-in may take to start, or make no progress. It has only the plugin's small
// share of the CPU, and sidecars are typically killed on nodes that are overloaded.
func (c *Config) standInPatience() time.Duration { return 12 * c.EndBudget }

// canWriteBack reports whether applications have used a mount, and its connection is still open. The caller
// holds pod.live.
func (s *serving) canWriteBack() bool {
	return s.served && !s.aborted && !s.settled && !s.mount.Orphan() && !s.mount.DeviceLost()
}

// hasAttachedDisk reports whether the page cache above a mount's disk may have data that can be written back.
// The caller holds pod.live.
func (s *serving) hasAttachedDisk() bool {
	return s.mount.Block() && s.canWriteBack() && block.Attached(s.mount.Target())
}

// startWriteBack runs writeBackUnserved in the background, unless it is running. The caller holds p.live.
func (n *node) startWriteBack(p *pod) {
	if p.settling {
		return
	}
	p.settling = true
	running := !p.ended
	n.background.Go(func() {
		p.mu.Lock()
		n.writeBackUnserved(p, running)
		p.mu.Unlock()
		p.live.Lock()
		p.settling = false
		p.live.Unlock()
		wake(n.sidecarExited)
	})
}

// writeBackUnserved makes one attempt to write back the mounts of a pod whose sidecar is gone for good. Mapped
// files can be dirty only if containers are running, because an exit waits for them. The caller holds p.mu.
func (n *node) writeBackUnserved(p *pod, running bool) {
	unserved, dirty := []*serving{}, map[string]*serving{}
	p.live.Lock()
	for volume, s := range p.serving {
		if s.now {
			continue
		}
		unserved = append(unserved, s)
		v, _ := p.admission.Load().byVolume(volume)
		hasSettings := v.Settings.Flag != "" || v.Claim.PV != "" // an older plugin has saved none
		mayBeDirty := s.hasAttachedDisk() || running && !s.mount.Block() && s.canWriteBack()
		if n.cfg.Sidecar != "" && !v.readOnly() && !v.Claim.ReadOnly && hasSettings && mayBeDirty {
			dirty[volume] = s
		}
	}
	p.live.Unlock()
	brief, cancel := context.WithTimeout(n.ctx, n.cfg.EndBudget/5)
	defer cancel()
	if maps.DeleteFunc(dirty, func(_ string, s *serving) bool { return s.mount.Clean(brief) }); len(dirty) > 0 {
		n.writeBackWithStandIn(p, dirty)
	}
	p.live.Lock()
	defer p.live.Unlock()
	for _, s := range unserved {
		s.settled = true
	}
}

func (n *node) writeBackWithStandIn(p *pod, mounts map[string]*serving) {
	volumes := slices.Sorted(maps.Keys(mounts))
	n.metrics.standIns.Inc()
	n.cfg.Logger.Info("starting a stand-in to write volumes back", "namespace", p.id.Namespace, "pod", p.id.Name, "volumes", volumes)
	ctx, stop := context.WithCancelCause(n.ctx)
	var process, writers sync.WaitGroup
	defer process.Wait()
	defer stop(nil)
	process.Go(func() { stop(fmt.Errorf("the stand-in for the sidecar has exited: %w", n.runStandIn(ctx, p, volumes))) })
	for volume, s := range mounts {
		writers.Go(func() {
			_, span := n.spans.Start(ctx, "node.write_back", trace.WithAttributes(semconv.K8SNamespaceName(p.id.Namespace),
				semconv.K8SPodName(p.id.Name), semconv.K8SVolumeName(volume)))
			err := n.awaitServed(ctx, p, s)
			if err == nil && s.mount.Block() {
				err = writeBack(ctx, s.mount, n.cfg.standInPatience())
			} else if err == nil {
				limited, cancel := context.WithTimeout(ctx, n.cfg.standInPatience())
				defer cancel()
				err = block.WriteBack(limited, s.mount.Target())
			}
			n.reportLoss(p, volume, err)
			telemetry.End(span, err)
		})
	}
	writers.Wait()
}

func (n *node) awaitServed(ctx context.Context, p *pod, s *serving) error {
	limit := n.cfg.standInPatience()
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("the volume could not be opened within %v", limit))
	defer cancel()
	for backoff.Sleep(ctx, 10*time.Millisecond) {
		p.live.Lock()
		served, aborted := s.now, s.aborted
		p.live.Unlock()
		if aborted {
			return errors.New("another pod has taken the volume")
		} else if served {
			return nil
		}
	}
	return context.Cause(ctx)
}

// runStandIn runs a stand-in until it exits or ctx is canceled, and always returns an error. The process
// reads files that a tenant can write, so it runs as the pod's sidecar user and sees only the pod's files.
func (n *node) runStandIn(ctx context.Context, p *pod, volumes []string) error {
	a := p.admission.Load()
	args, env, err := n.standInArguments(p.id, a, volumes)
	if err != nil {
		return err
	}
	defer func() {
		if err := n.removeStandInRoot(p.id.UID); err != nil {
			n.cfg.Logger.Warn("cannot remove the root directory of a stand-in", "pod", p.id.Name, "err", err)
		}
	}()
	if err := n.mountStandInRoot(p.id, a, volumes); err != nil {
		return fmt.Errorf("create its root directory: %w", err)
	}
	program := filepath.Join("/bin", filepath.Base(n.cfg.Sidecar))
	cmd := host.Jailed(ctx, n.standInRoot(p.id.UID), a.user(), program, args...)
	cmd.Env, cmd.WaitDelay = env, n.cfg.EndBudget
	cmd.Stderr = struct{ io.Writer }{os.Stderr} // a pipe, so that it gets no descriptor of the plugin
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	runtime.LockOSThread() // the process ends with this thread
	defer runtime.UnlockOSThread()
	return cmp.Or(cmd.Run(), errors.New("exit status 0"))
}

// standInArguments returns the command line and the environment of a stand-in. The settings of claims
// come from the pod's socket.
func (n *node) standInArguments(id podID, a *admission, volumes []string) (args, env []string, _ error) {
	const socket = "unix:/run/" + socketName
	args = []string{"sidecar", "--mode=node", spec.FlagClaims, "--disks=/", "--holder=" + socket, "--authority=" + socket,
		"--keys=" + socket, "--log-format=json"}
	var annotated []spec.Volume
	for _, volume := range volumes {
		args = append(args, "--stand-in="+volume)
		if v, _ := a.byVolume(volume); v.Claim.PV == "" {
			settings, err := v.Settings.Volume()
			if err != nil {
				return nil, nil, fmt.Errorf("settings of volume %s: %w", volume, err)
			}
			args, annotated = append(args, "--volume="+v.Settings.Flag), append(annotated, settings)
		}
	}
	return args, []string{"POD_NAME=" + id.Name, "POD_NAMESPACE=" + id.Namespace, "POD_UID=" + id.UID, "NODE_NAME=" + n.cfg.Node,
		spec.BucketVariable + "=" + spec.FormatBucketUses(annotated)}, nil
}

func (n *node) standInRoot(uid string) string { return filepath.Join(n.cfg.podDir(uid), "stand-in") }

// mountStandInRoot mounts the disk directories of the volumes, the pod's socket, and the directory of the program.
func (n *node) mountStandInRoot(id podID, a *admission, volumes []string) error {
	if err := errors.Join(n.removeStandInRoot(id.UID), os.Mkdir(n.standInRoot(id.UID), 0o700)); err != nil {
		return err
	}
	root, err := host.Root(n.standInRoot(id.UID))
	if err != nil {
		return err
	}
	defer root.Close()
	var trees []host.Tree
	defer func() { closeTrees(trees) }()
	// A mount that has become remote does not need its directory, whose disk has failed.
	needed := admission{Volumes: slices.DeleteFunc(slices.Clone(a.Volumes), func(v admitted) bool {
		return !slices.Contains(volumes, v.Volume) || n.isRemote(id, v)
	})}
	for _, name := range needed.disks() {
		dir, err := n.disks.openDisk(id.Namespace, name, false)
		if err != nil {
			return err
		}
		trees = append(trees, host.Tree{Name: name, Dir: dir, Flags: host.NoSUID | host.NoDev | host.NoExec})
	}
	for name, path := range map[string]string{"run": n.runDir(id.UID), "bin": filepath.Dir(n.cfg.Sidecar)} {
		dir, err := host.Root(path)
		if err != nil {
			return err
		}
		trees = append(trees, host.Tree{Name: name, Dir: dir, Flags: host.ReadOnly | host.NoSUID | host.NoDev})
	}
	return host.MountTrees(root, append(trees, host.Tree{Name: "proc"}), host.ReadOnly)
}

func (n *node) removeStandInRoot(uid string) error {
	if _, err := os.Lstat(n.standInRoot(uid)); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return errors.Join(host.Detach(n.standInRoot(uid)), remove(n.standInRoot(uid)))
}
