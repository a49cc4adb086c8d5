package sidecar

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/remora-storage/remora/sidecar/internal/disks"
	"github.com/remora-storage/remora/sidecar/session"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

// attach takes the mount from its holder. One that cannot be taken over is made anew: a new session, of which the kernel knows nothing.
func (v *volume) attach(ctx context.Context) (*holder.Client, error) {
	path := strings.TrimPrefix(v.s.cfg.Holder, "unix:")
	c, err := v.attachWithRetry(ctx, path)
	if err != nil || c.State != holder.Ready || session.CanTakeOver(c.Reply, c.Requests) {
		return c, err
	}
	v.s.cfg.Logger.Error("cannot take over the previous sidecar's pending requests: the kernel lacks "+
		"FUSE_NOTIFY_RESEND (Linux 6.9) and the holder did not record them; remounting, "+
		"so applications with open files get ENOTCONN and must be restarted", "volume", v.claim.Name())
	if err := errors.Join(c.Lost(), c.Close()); err != nil {
		return nil, err
	}
	return v.attachWithRetry(ctx, path)
}

// offerPause is between two tries to reach a node plugin that is away.
const pluginRetryInterval = 200 * time.Millisecond

// attachOnce attaches; to a node plugin that is away, when it is back.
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

// abandon gives the mount up if programs there hold answers that are not true any more, and makes it anew.
func (v *volume) remountIfStale(ctx context.Context) error {
	lost := v.group.LostAnswers()
	elsewhere, err := v.servedByOtherReplica()
	if err != nil || lost == 0 && !elsewhere || v.client.State == holder.Fresh {
		return err
	}
	v.s.cfg.Logger.Error("unsynced writes were lost before they reached a quorum (another owner took over, "+
		"or their replica was marked lost); remounting, so applications with open files get ENOTCONN "+
		"and must be restarted", "volume", v.claim.Name(), "records", lost)
	if err := errors.Join(v.client.Lost(), v.client.Close()); err != nil {
		return err
	}
	v.client, err = holder.Attach(ctx, strings.TrimPrefix(v.s.cfg.Holder, "unix:"), v.spec.Name)
	return err
}

// answeredElsewhere tells that an owner with another replica has answered programs of this session. Replicas of older versions have no such
// file: they are taken for the right ones.
func (v *volume) servedByOtherReplica() (bool, error) {
	if o := v.claim.Object(); !o.Several() {
		return false, nil
	}
	have, err := disks.ReadSession(v.s.cfg.fs, v.hosted.Path())
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return have != sessionName(v.client.SessionID), err
}

// noteSession names the session in the replica.
func (v *volume) recordSession() error {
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
		Ask: v.s.cfg.Ask, Device: v.device.Load(), Snapshots: v.backup.SnapshotView(),
		Volume: v.claim.Name(), Trace: v.trace, Logger: v.s.cfg.Logger,
	}, v.fs)
	return err
}

// errHolderGone: whoever made the mount is gone; another may be about to make it anew.
var errHolderGone = errors.New("lost the connection to the process that holds the FUSE mount")

// wait returns nil when ctx ends or the mount has ended, an error when something broke.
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

// keep waits for the end of the volume, and brings the mount's descriptor to the node plugin whenever that was started anew. Meanwhile
// requests are served as ever.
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
		v.s.cfg.Logger.Info("node plugin is unavailable; the volume stays in service", "volume", v.claim.Name())
		if err := v.offer(ctx, path); err != nil {
			return err
		}
	}
}

// offer returns when the plugin has the descriptor, ctx has ended, or the mount is gone.
func (v *volume) offer(ctx context.Context, path string) error {
	for {
		err := v.client.Offer(ctx, path)
		var refused *holder.RefusedError
		switch {
		case err == nil:
			v.s.cfg.Logger.Info("reconnected to the node plugin, which holds the mount again", "volume", v.claim.Name())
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

// unmountTime is how long the end of a mount may take after the plugin has forgotten it.
const unmountGrace = 2 * time.Second

// refused ends a volume that the plugin does not know (any more): mostly it is just being unmounted, and the pod's others are served on.
func (v *volume) refused(err error) error {
	select {
	case <-v.session.Done():
		return nil
	case <-time.After(unmountGrace):
		return fmt.Errorf("%w: %w", errHolderGone, err)
	}
}

// How long a process that ends waits for the requests that it has read.
const (
	drainTimeout = 5 * time.Second
	// leaderlessTime is for a group without a leader: no majority of it is there, or one is just being elected.
	leaderlessTimeout = time.Second
)

// answerAll stops the session; false if requests are under way that are not answered in time, as an fsync without a majority.
func (v *volume) drainRequests() bool {
	stopped := make(chan struct{})
	go func() { // ends with the process, if not before
		v.session.Stop()
		close(stopped)
	}()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	start := time.Now()
	lastLeader := start // when there was a leader last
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
			v.s.cfg.Logger.Warn("cannot complete pending file system requests; leaving them to the next sidecar", "volume", v.claim.Name(), "leader", leader, "waited", time.Since(start))
			return false
		}
		if !logged && time.Since(start) > leaderlessTimeout/4 {
			logged = true
			v.s.cfg.Logger.Info("shutting down: waiting for pending file system requests to complete", "volume", v.claim.Name(), "leader", leader, "limit", drainTimeout)
		}
	}
}

// hasLeader tells whether the volume's group knows a leader.
func (v *volume) hasLeader() bool { return v.group.Status().Group.Leader != 0 }
