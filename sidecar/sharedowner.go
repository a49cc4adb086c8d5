package sidecar

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/fsgroup"
	"github.com/remora-storage/remora/internal/replication/recordlog"
	"github.com/remora-storage/remora/sidecar/internal/host"
	"github.com/remora-storage/remora/sidecar/internal/remote"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/site"
	transition "github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

const (
	// takeoverTimeout limits one attempt to take an epoch and begin it.
	takeoverTimeout = 10 * time.Second
	// handoverTimeout limits how long a closing replica waits for its owner, whose requests may be blocked
	// until the log closes.
	handoverTimeout = 3 * time.Second
	// ownerCheckEvery is how often an idle owner checks whether it has been replaced.
	ownerCheckEvery = 500 * time.Millisecond
)

var (
	errReplicaClosing  = errors.New("the replica is closing")
	errSettingsChanged = errors.New("a new pod has brought other settings of the class")
)

// sharedOwner is this process as the owner of a shared volume, for one epoch. It is a volume without a
// mount: a remote.Server takes the place of the FUSE session.
type sharedOwner struct {
	*volume
	server *remote.Server
	fence  *site.Fence // nil unless the volume has standbys

	caching atomic.Bool // the volume's format has reached v1alpha1.FormatCaching
}

// newSharedVolume returns a volume with the settings that the newest pod has recorded in the object. The
// caller must call its backup.Remove.
func (s *sidecar) newSharedVolume(o *v1alpha1.Volume) (*volume, error) {
	settings, err := podsocket.ParseOwnerSettings(o.OwnerSettings)
	if err != nil {
		return nil, fmt.Errorf("status.ownerSettings: %w", err)
	}
	settings.SharedVolume, settings.Size = o.Name, max(settings.Size, o.Size)
	v := s.newVolume(settings)
	v.binding.Set(*o)
	return v, nil
}

// sharedTrace returns the span recorder of a shared volume.
func (s *sidecar) sharedTrace(o *v1alpha1.Volume) *telemetry.VolumeRecorder {
	settings, _ := podsocket.ParseOwnerSettings(o.OwnerSettings) // the owner reports an error
	sampling, err := samplingOf(settings.Trace)
	if err != nil {
		sampling = telemetry.Sampling{Mode: telemetry.SampleOff}
	}
	return s.trace.Volume(o.Name, sampling)
}

// own takes ownership through an open replica, and serves the clients until the replica closes or another
// owner takes over. It returns an error if it could not begin to serve.
func (sv *sharedVolume) own(ctx context.Context, o *v1alpha1.Volume, r *host.Replica) error {
	v, err := sv.s.newSharedVolume(o)
	if err != nil {
		return err
	}
	defer v.backup.Remove()
	v.trace = sv.s.sharedTrace(o)
	v.trace.SetClaim(v.spec.Claim)
	return sv.hold(ctx, v, r, func(ctx context.Context, _ context.CancelCauseFunc) error {
		owner, err := &sharedOwner{volume: v}, v.openShared(ctx)
		if err == nil {
			owner.fence, err = v.backup.StartFence()
		}
		if err == nil {
			why := sv.serveClients(ctx, owner)
			sv.s.cfg.Logger.Info("no longer serving a volume to remote clients", "volume", sv.name, "why", why)
			sv.s.host.Reopen(r, why)
		} else if v.beganEpoch {
			sv.s.host.Reopen(r, err)
		}
		v.close()
		return err
	})
}

// hold gives a volume an open replica, and calls use with a context that ends when the replica closes.
func (sv *sharedVolume) hold(ctx context.Context, v *volume, r *host.Replica, use func(context.Context, context.CancelCauseFunc) error) error {
	v.hosted, v.keys, v.group = r, r.Keys(), r.Group()
	held, release, err := v.group.Hold(ctx)
	if err != nil {
		return err
	}
	defer release()
	ctx, stop := context.WithCancelCause(held)
	defer stop(nil)
	ended := make(chan struct{})
	defer close(ended)
	r.BeforeClose(func() {
		stop(errReplicaClosing)
		select {
		case <-ended:
		case <-time.After(handoverTimeout):
		}
	})
	return use(ctx, stop)
}

// openShared is the part of open that needs no mount.
func (v *volume) openShared(ctx context.Context) (err error) {
	ctx, span := v.s.trace.Start(ctx, "volume.takeover", trace.WithAttributes(telemetry.VolumeKey.String(v.binding.Name())))
	defer func() { telemetry.End(span, err) }()
	defer v.backup.PauseDownload()()
	o := v.binding.Object()
	limited, cancel := context.WithTimeout(ctx, takeoverTimeout)
	defer cancel()
	if err := v.takeOwnership(limited); err != nil {
		return err
	}
	v.s.host.Observe(v.binding.Object())
	if err := v.openDevice(limited); err != nil {
		return err
	}
	if o.Phase == v1alpha1.VolumeBootstrapping && o.RestoredFrom != "" && v.spec.Replicas > 1 {
		return v.awaitVoters(ctx)
	}
	return nil
}

// serveClients returns why the owner has stopped serving.
func (sv *sharedVolume) serveClients(ctx context.Context, o *sharedOwner) error {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	metrics, release := sv.s.sharedMetrics.Own(sv.name)
	defer release()
	o.server = remote.NewServer(ctx, remote.ServerConfig{
		FS: o.fs, Sole: o.binding.Object().Remote, Device: o.device.Load(), Formatted: o.markFormatted,
		Confirm: o.confirm, Standing: o.standing, ApplyFSGroup: o.applyFSGroup, Limiter: o.limiter,
		Caching: o.allowsCaching, GrantTotal: &sv.s.shared.grants, PodName: o.podName, SyncWrites: o.spec.SyncWrites,
		Conflict: func(c remote.Conflict) { tasks.Go(func() { o.reportConflict(ctx, c) }) },
		Fence:    o.fence.Await, AwaitsRepair: o.group.AwaitsRepair,
		Trace: o.trace, Metrics: metrics, Logger: sv.s.cfg.Logger.With("volume", sv.name),
	})
	o.backup.StartShipping(ctx)
	if o.spec.FSType == "" { // otherwise followSize finds out
		o.growth.size.Store(int64(o.fs.Capacity().Size))
	}
	o.setState(status.Mounted)
	sv.owner.Store(o)
	sv.lobby.Open()
	sv.why.Store(nil)
	tasks.Go(func() { o.backup.Register(ctx) })
	tasks.Go(func() { o.followSize(ctx) })
	tasks.Go(func() { o.followLimits(ctx) })
	tasks.Go(func() {
		why := o.awaitEnd(ctx)
		stop(why)
		sv.owner.Store(nil)
		sv.candidacy.Resigned()
		o.backup.ReleaseHold()
		sv.s.host.Reopen(o.hosted, why) // closing the log unblocks the requests that have no quorum
	})
	return o.server.Run()
}

// awaitEnd returns once the owner must stop.
func (o *sharedOwner) awaitEnd(ctx context.Context) error {
	opened := o.binding.Object()
	for backoff.Sleep(ctx, ownerCheckEvery) {
		now, _ := o.s.host.Object(opened.Name)
		switch st := o.group.Status(); {
		case st.Err != nil:
			return st.Err
		case uint64(st.Acceptance.Epoch) > opened.Epoch:
			return recordlog.ErrFenced
		case o.hosted.DiskIsUnfit() && !o.s.saturatesDisk():
			return errDiskSlow
		case transition.OwnedForRevert(&now):
			return errors.New("the volume is about to be reverted")
		case now.OwnerSettings != opened.OwnerSettings && now.OwnerSettings != "" && !o.hasSettings(now.OwnerSettings):
			return errSettingsChanged
		}
		opened.OwnerSettings = now.OwnerSettings
	}
	return context.Cause(ctx)
}

// hasSettings reports whether the owner runs with the given settings, apart from those of a restore.
func (o *sharedOwner) hasSettings(text string) bool {
	want, err := podsocket.ParseOwnerSettings(text)
	have := o.spec
	for _, v := range []*spec.Volume{&want, &have} {
		v.SharedVolume, v.Size = "", max(v.Size, have.Size)
		v.Bucket.From, v.Bucket.Lazy, v.Bucket.Full, v.Bucket.AcceptDataLoss = "", false, false, false
	}
	return err != nil || reflect.DeepEqual(want, have)
}

// confirm implements remote.ServerConfig.Confirm. An owner that does not lead commits an empty record.
func (o *sharedOwner) confirm(ctx context.Context) error {
	err := o.group.Confirm(ctx)
	if !errors.Is(err, recordlog.ErrNotLeader) {
		return err
	} else if err := o.fs.Barrier(); err != nil {
		return err
	}
	return o.fs.Sync(ctx, &cachefs.Caller{})
}

func (o *sharedOwner) standing(pod string) remote.Standing {
	object, known := o.s.host.Object(o.binding.Name())
	switch c := object.Client(pod); {
	case !known: // the replica is closing, which says nothing about the pod
		return remote.Listed
	case c == nil:
		return remote.Unlisted
	case c.Continued:
		return remote.Continued
	case c.Lost:
		return remote.Lost
	}
	return remote.Listed
}

// allowsCaching implements remote.ServerConfig.Caching. Dev mode has no controller to set the format.
func (o *sharedOwner) allowsCaching() bool {
	if !o.s.cfg.inCluster() || o.caching.Load() {
		return true
	}
	object, _ := o.s.host.Object(o.binding.Name())
	o.caching.Store(object.Format >= v1alpha1.FormatCaching)
	return o.caching.Load()
}

func (o *sharedOwner) podName(uid string) string {
	object, _ := o.s.host.Object(o.binding.Name())
	if c := object.Client(uid); c != nil {
		return c.Pod
	}
	return uid
}

func (o *sharedOwner) applyFSGroup(ctx context.Context, rule fsgroup.Rule) error {
	_, err := o.walkFSGroup(ctx, rule)
	return err
}

// reportConflict logs a refusal between two pods, and emits the Volume's event.
func (o *sharedOwner) reportConflict(ctx context.Context, c remote.Conflict) {
	level := slog.LevelWarn
	if c.Harmless() {
		level = slog.LevelInfo
	}
	o.s.cfg.Logger.Log(ctx, level, "two pods use one file", "volume", o.binding.Name(), "conflict", c.String())
	if o.s.cfg.inCluster() {
		ctx, cancel := context.WithTimeout(ctx, takeoverTimeout)
		defer cancel()
		outcome := podsocket.Outcome{Conflict: true, Failed: !c.Harmless(), Message: c.String()}
		_ = o.s.cfg.plugin().Restored(ctx, o.binding.Name(), outcome) // best effort; the log has the message
	}
}
