package sidecar

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/replication/recordlog"
	"github.com/remora-storage/remora/sidecar/internal/backup"
	"github.com/remora-storage/remora/sidecar/internal/disks"
	"github.com/remora-storage/remora/sidecar/session"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

// attach gets the FUSE connection from the holder. If the existing session cannot be taken over,
// attach has the volume remounted, which starts a new session without any kernel state.
func (v *volume) attach(ctx context.Context) (*holder.Client, error) {
	path := strings.TrimPrefix(v.s.cfg.Holder, "unix:")
	c, err := v.attachWithRetry(ctx, path)
	if err != nil || c.State != holder.Ready || session.CanTakeOver(c.Reply, c.Requests) {
		return c, err
	}
	v.s.cfg.Logger.Error("cannot take over the previous sidecar's pending requests: the kernel lacks "+
		"FUSE_NOTIFY_RESEND (Linux 6.9) and the holder did not record them; remounting, "+
		"so applications with open files get ENOTCONN and must be restarted", "volume", v.binding.Name())
	if err := errors.Join(c.Lost(), c.Close()); err != nil {
		return nil, err
	}
	return v.attachWithRetry(ctx, path)
}

// pluginRetryInterval is the delay between attempts to reach an unavailable node plugin.
const pluginRetryInterval = 200 * time.Millisecond

// attachWithRetry attaches to the holder. In a cluster it retries while the node plugin is
// unavailable.
func (v *volume) attachWithRetry(ctx context.Context, path string) (*holder.Client, error) {
	for {
		c, err := holder.Attach(ctx, path, v.spec.Name)
		var refused *holder.RefusedError
		if err == nil || errors.As(err, &refused) || !v.s.cfg.inCluster() {
			return c, err
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(pluginRetryInterval):
		}
	}
}

// remountIfStale has the volume remounted if writes that applications saw succeed on the current
// mount have been lost.
func (v *volume) remountIfStale(ctx context.Context) error {
	if v.client == nil { // the owner of a shared volume acknowledges only accepted records
		return nil
	}
	lost := v.group.LostAnswers()
	elsewhere, err := v.servedByOtherReplica()
	if err != nil || lost == 0 && !elsewhere || v.client.Unused() {
		return err
	}
	outcome := "remounting, so applications with open files get ENOTCONN and must be restarted"
	if v.spec.Raw() {
		outcome = "failing the device"
	}
	v.s.cfg.Logger.Error("unsynced writes were lost before they reached a quorum (another owner took over, "+
		"or their replica was marked lost); "+outcome, "volume", v.binding.Name(), "records", lost)
	if err := errors.Join(v.client.Lost(), v.client.Close()); err != nil {
		return err
	}
	v.client, err = holder.Attach(ctx, strings.TrimPrefix(v.s.cfg.Holder, "unix:"), v.spec.Name)
	return err
}

// servedByOtherReplica reports whether an owner that used a different replica has served the
// current FUSE session. Replicas of older releases have no session file, and are assumed to match.
func (v *volume) servedByOtherReplica() (bool, error) {
	if o := v.binding.Object(); !o.UsesReplicaGroup() {
		return false, nil
	}
	have, err := disks.ReadSession(v.s.cfg.fs, v.hosted.Path())
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if errors.Is(disk.MarkBadSector(v.s.cfg.fs, v.hosted.Path(), err), disk.ErrBadSector) {
		return true, nil // nothing proves that this replica has all writes
	}
	return have != sessionName(v.client.SessionID), err
}

// recordSession stores the ID of the current FUSE session in the replica's directory.
func (v *volume) recordSession() error {
	if v.client == nil {
		return nil
	}
	name := sessionName(v.client.SessionID)
	if have, err := disks.ReadSession(v.s.cfg.fs, v.hosted.Path()); err == nil && have == name {
		return nil
	}
	return disks.WriteSession(v.s.cfg.fs, v.hosted.Path(), name)
}

func sessionName(id uint64) string { return fmt.Sprintf("%016x", id) }

func (v *volume) mount(context.Context) error {
	var err error
	v.session, err = session.Start(session.Config{
		FD: v.client.FD, Connection: v.client, Init: v.client.Init, Reply: v.client.Reply, Requests: v.client.Requests, NoResend: v.s.cfg.NoResend,
		Helper: v.s.helper, Device: v.device.Load(), Snapshots: v.backup.SnapshotView(), SyncWrites: v.spec.SyncWrites,
		ConcurrentDirectIO: v.concurrentDirectIO(), RestartError: recordlog.ErrMounted, Limiter: v.limiter,
		DiskFailed: func() bool { return v.diskFailed() || v.group.AwaitsRepair() }, Raw: v.spec.Raw(), Syncfs: v.client.Syncfs,
		DirectWrites: v.client.DirectWrites || v.s.cfg.DirectWrites, BufferBytes: v.s.memory.mountBytes,
		Volume: v.binding.Name(), Trace: v.trace, Logger: v.s.cfg.Logger,
	}, v.fs)
	if err != nil {
		return err
	}
	settings := v.spec.Settings()
	settings.ConcurrentDirectIO = v.session.ConcurrentDirectIO()
	v.settings.Store(&settings)
	return nil
}

// concurrentDirectIO reports whether a new mount runs the direct requests of one thread concurrently. No signal
// ends such a request, so that is not the default if reads may wait for a bucket.
func (v *volume) concurrentDirectIO() bool {
	if v.spec.ConcurrentDirectIO || v.spec.SerialDirectIO || v.spec.Eviction().Enabled() {
		return v.spec.ConcurrentDirectIO
	} else if v.remote.Load() != nil {
		return v.spec.Bucket.From == "" // only the owner knows whether the download is complete
	}
	return !backup.UsesBucket(v.group.Store(), v.s.cfg.fs)
}

// errHolderGone reports that the mount's holder has exited. A new holder may be about to mount the
// volume again.
var errHolderGone = errors.New("lost the connection to the process that holds the FUSE mount")

// wait blocks while the volume is served. It returns nil when ctx is canceled or the volume is
// unmounted, and an error if the session or the holder fails.
func (v *volume) wait(ctx context.Context) error {
	if v.s.cfg.inCluster() {
		return v.keepRegistered(ctx)
	}
	select {
	case <-ctx.Done():
		return nil
	case <-v.client.Done():
		return errHolderGone
	case <-v.session.Done():
		return v.session.Wait(ctx)
	}
}

// keepRegistered blocks while the volume is served, and passes the FUSE descriptor back to the node
// plugin after each restart of the plugin. Requests are served without interruption.
func (v *volume) keepRegistered(ctx context.Context) error {
	path := v.s.socket(v.s.cfg.Holder)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-v.session.Done():
			return v.session.Wait(ctx)
		case <-v.client.Done():
		}
		v.s.cfg.Logger.Info("node plugin is unavailable; the volume stays in service", "volume", v.binding.Name())
		if err := v.offer(ctx, path); err != nil {
			return err
		}
	}
}

// offer retries passing the FUSE descriptor to the node plugin until the plugin responds, ctx is
// canceled or the volume is unmounted.
func (v *volume) offer(ctx context.Context, path string) error {
	for {
		err := v.client.Offer(ctx, path)
		var refused *holder.RefusedError
		switch {
		case err == nil:
			v.s.cfg.Logger.Info("reconnected to the node plugin, which holds the mount again", "volume", v.binding.Name())
			v.s.refreshNode(ctx)
			return nil
		case errors.As(err, &refused):
			return v.refused(err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-v.session.Done():
			return nil
		case <-time.After(pluginRetryInterval):
		}
	}
}

// unmountGrace is how long an unmount may take after the node plugin has forgotten the mount.
const unmountGrace = 2 * time.Second

// refused handles the node plugin's rejection of the FUSE descriptor. Usually the volume is being
// unmounted, which is no error, and the pod's other volumes stay in service. If the mount is still
// there after unmountGrace, refused returns errHolderGone.
func (v *volume) refused(err error) error {
	select {
	case <-v.session.Done():
		return nil
	case <-time.After(unmountGrace):
		return fmt.Errorf("%w: %w", errHolderGone, err)
	}
}

// These timeouts limit how long a sidecar that shuts down waits for the FUSE requests it has read.
const (
	drainTimeout = 5 * time.Second
	// leaderlessTimeout applies while the replica group has no leader, because quorum is lost or an
	// election is in progress.
	leaderlessTimeout = time.Second
)

// drainRequests stops the FUSE session. It returns false if requests in flight do not complete in
// time, such as an fsync without quorum.
func (v *volume) drainRequests() bool {
	stopped := make(chan struct{})
	go func() { // may run until the process exits
		v.session.Stop()
		close(stopped)
	}()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	start := time.Now()
	lastLeader := start // when the replica group last had a leader
	for logged := false; ; {
		select {
		case <-stopped:
			return true
		case <-tick.C:
		}
		leader := v.hasLeader()
		if leader {
			lastLeader = time.Now()
		}
		if time.Since(start) > drainTimeout || time.Since(lastLeader) > leaderlessTimeout {
			v.s.cfg.Logger.Warn("cannot complete pending file system requests; leaving them to the next sidecar", "volume", v.binding.Name(), "leader", leader, "waited", time.Since(start))
			return false
		}
		if !logged && time.Since(start) > leaderlessTimeout/4 {
			logged = true
			v.s.cfg.Logger.Info("shutting down: waiting for pending file system requests to complete", "volume", v.binding.Name(), "leader", leader, "limit", drainTimeout)
		}
	}
}

// hasLeader reports whether the local replica knows a leader of its replica group.
func (v *volume) hasLeader() bool { return v.group.Status().Group.Leader != 0 }
