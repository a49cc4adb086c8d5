package sidecar

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/internal/fsgroup"
	"github.com/remora-storage/remora/sidecar/internal/remote"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/sidecar/session"
	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/sidecar/status"
)

// ownerWaitLogEvery is how often a new mount logs why it has no owner yet.
const ownerWaitLogEvery = 10 * time.Second

// serveRemote serves a remote mount, until ctx is canceled or the volume is
// unmounted. Such a mount has no replica, key or epoch. If the owner has ended its client, serveRemote has
// the volume remounted and returns ErrRestart.
func (v *volume) serveRemote(ctx context.Context) (err error) {
	sampling, err := samplingOf(v.spec.Trace)
	if err != nil {
		return err
	}
	v.trace = v.s.trace.Volume(v.binding.Name(), sampling)
	v.trace.SetClaim(v.spec.Claim)
	if v.client, err = v.attach(ctx); err != nil {
		return fmt.Errorf("attach to the mount: %w", err)
	}
	owner := v.connect()
	defer owner.Close()
	if v.remote.Store(owner); v.client.Unused() && !v.awaitOwner(ctx, owner) {
		return nil
	}
	serving, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	defer context.AfterFunc(ctx, func() {
		if v.status().State == status.Pending { // the session cannot end the wait for the owner yet
			owner.Close()
		}
	})()
	switch err := v.startRemote(owner); {
	case errors.Is(err, remote.ErrFenced):
		return v.remountFenced(ctx)
	case errors.Is(err, remote.ErrClosed):
		return nil
	case err != nil:
		return err
	}
	v.s.cfg.Logger.Info("serving a remote mount", "volume", v.binding.Name())
	// These goroutines end with this call.
	go func() {
		<-owner.Done()
		stop(nil)
	}()
	go v.measureRemote(serving, owner)
	go v.measureDisk(serving)
	go func() {
		if err := v.bringUpDisk(serving); err != nil {
			stop(err)
		}
	}()
	if err = v.wait(serving); errors.Is(owner.Err(), remote.ErrFenced) {
		return v.remountFenced(ctx)
	}
	v.stopRemote()
	return cmp.Or(err, failureCause(serving))
}

// startRemote starts the FUSE session of a remote mount.
func (v *volume) startRemote(owner *remote.Client) (err error) {
	cfg := session.Config{
		FD: v.client.FD, Connection: v.client, Init: v.client.Init, Reply: v.client.Reply, Requests: v.client.Requests,
		NoResend: v.s.cfg.NoResend, Helper: v.s.helper, Volume: v.binding.Name(), Trace: v.trace, Logger: v.s.cfg.Logger,
		PipelineWrites: v.spec.Remote && v.spec.PipelineWrites, Syncfs: v.client.Syncfs,
		DirectWrites: v.client.DirectWrites || v.s.cfg.DirectWrites,
		DirectoryLocks: func(ctx context.Context) ([]holder.DirectoryLock, error) {
			return v.client.DirectoryLocks(ctx, v.s.socket(v.s.cfg.Holder))
		},
	}
	if cfg.Raw = v.spec.Raw(); !v.spec.Remote && !cfg.Raw {
		cfg.Remote = owner
	} else if cfg.Sole, cfg.ConcurrentDirectIO = remote.NewMount(owner), v.concurrentDirectIO(); v.spec.FSType != "" {
		if cfg.RemoteDevice, err = v.openRemoteDisk(cfg.Sole); err != nil {
			return err
		}
	}
	if v.session, err = session.Start(cfg, nil); err != nil {
		return err
	}
	if v.spec.Remote {
		settings := v.spec.Settings()
		settings.SyncWrites, settings.ConcurrentDirectIO = !cfg.PipelineWrites, v.session.ConcurrentDirectIO()
		v.settings.Store(&settings)
	} else {
		v.trace.SetShared()
	}
	v.trace.SetTree(v.session, v.spec.DirectoryNames())
	if v.setState(status.Recovering); v.spec.FSType == "" { // a block volume becomes Mounted in bringUpDisk
		v.trace.TraceFirstIO(v.s.workflow)
		v.setState(status.Mounted)
	}
	return nil
}

func (v *volume) openRemoteDisk(m *remote.Mount) (*remote.Disk, error) {
	usage, err := m.View(&cachefs.Caller{}).Usage()
	if err != nil {
		return nil, err
	}
	v.binding.RaiseSize(int64(usage.Size))
	d, err := m.OpenDisk()
	v.remoteDisk.Store(d)
	return d, err
}

// formatRemoteOnce is formatOnce for a remote mount, whose owner keeps the records.
func (v *volume) formatRemoteOnce(ctx context.Context, d *remote.Disk) error {
	have, err := d.Type()
	if err == nil && have == meta.DiskUnformatted && !v.spec.Raw() {
		err = v.RunDiskOp(ctx, block.Format)
	}
	if err != nil {
		return err
	}
	return d.MarkFormatted()
}

// followRemoteSize grows the disk of a remote mount to the size that its owner reports.
func (v *volume) followRemoteSize(ctx context.Context, size int64) {
	if size <= v.growth.size.Load() {
		return
	}
	v.binding.RaiseSize(size)
	if grown, err := v.growDisk(ctx); err != nil && ctx.Err() == nil {
		v.s.cfg.Logger.Warn("cannot grow the volume, retrying", "volume", v.binding.Name(), "size", size, "err", err)
	} else if grown {
		v.growth.size.Store(size)
	}
}

func (v *volume) connect() *remote.Client {
	cfg, name := &v.s.cfg, v.binding.Name()
	rule := fsgroup.Rule{GID: cfg.FSGroup, Policy: cfg.FSGroupPolicy}
	if v.skipsFSGroup() || v.spec.FSType != "" {
		rule = fsgroup.Rule{}
	}
	return remote.NewClient(remote.ClientConfig{
		Volume: name, Pod: cfg.PodUID, Session: v.client.SessionID, New: v.client.Unused(), FSGroup: rule,
		Sole:      v.spec.Remote,
		Addresses: func() []string { return v.s.host.OwnerAddresses(name) },
		Dial: func(ctx context.Context, address string) (remote.Conn, error) {
			return v.s.host.DialOwner(ctx, address)
		},
		Metrics: v.s.sharedMetrics, Logger: cfg.Logger.With("volume", name),
	})
}

// awaitOwner waits until a new mount is attached. It returns false if ctx is canceled first.
func (v *volume) awaitOwner(ctx context.Context, owner *remote.Client) bool {
	for ctx.Err() == nil {
		limited, cancel := context.WithTimeout(ctx, ownerWaitLogEvery)
		err := owner.AwaitOwner(limited)
		if cancel(); err == nil {
			return true
		} else if ctx.Err() == nil {
			v.s.cfg.Logger.Warn("waiting for the owner of the volume", "volume", v.binding.Name(), "err", owner.Err())
		}
	}
	return false
}

// stopRemote leaves the pending requests to the next sidecar. The session may be waiting for the kernel,
// and the kernel for an unreachable owner.
func (v *volume) stopRemote() {
	stopped := make(chan struct{})
	go func() { // may run until the process exits
		v.session.Stop()
		close(stopped)
	}()
	select {
	case <-stopped:
	case <-time.After(drainTimeout):
	}
	v.setState(status.Offline)
}

// remountFenced ends a mount that has lost its locks. Its applications must not continue to write.
func (v *volume) remountFenced(ctx context.Context) error {
	const message = "the owner has disconnected this pod's mount and released its locks, usually because the pod's " +
		"node was lost; remounting, so applications get ENOTCONN and must be restarted"
	v.s.cfg.Logger.Error(message, "volume", v.binding.Name())
	v.setState(status.Failed)
	if v.s.cfg.inCluster() {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		// Best effort; the plugin also reports the remount.
		_ = v.s.cfg.plugin().Restored(ctx, v.binding.Name(), podsocket.Outcome{Failed: true, Fenced: true, Message: message})
	}
	if err := errors.Join(v.client.Lost(), v.client.Close()); err != nil {
		return err
	}
	return ErrRestart
}
