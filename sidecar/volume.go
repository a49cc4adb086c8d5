package sidecar

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"go.opentelemetry.io/otel/trace"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/sidecar/internal/backup"
	"github.com/remora-storage/remora/sidecar/internal/binding"
	"github.com/remora-storage/remora/sidecar/internal/failure"
	"github.com/remora-storage/remora/sidecar/internal/host"
	"github.com/remora-storage/remora/sidecar/internal/pace"
	"github.com/remora-storage/remora/sidecar/internal/reads"
	"github.com/remora-storage/remora/sidecar/internal/remote"
	"github.com/remora-storage/remora/sidecar/internal/restorer"
	"github.com/remora-storage/remora/sidecar/session"
	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/telemetry"
	transition "github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/webhook/spec"
)

// volume is one of the pod's volumes. Opening a volume takes these steps:
//
//  1. The sidecar gets the FUSE connection from the holder.
//  2. The binding reads or creates the Volume object and its key.
//  3. The host opens the volume's replica on this node, creating the replica if necessary, and
//     replays the journal.
//  4. takeOwnership recovers the writes that the previous owner acknowledged, begins the next epoch
//     and opens the file system. A new volume becomes Ready.
//  5. After a lazy restore, awaitVoters waits for the other replicas.
//  6. mount starts to serve FUSE requests.
type volume struct {
	s    *sidecar
	spec spec.Volume

	binding  *binding.Volume
	backup   *backup.Volume
	restorer *restorer.Volume

	keys       *seal.Keys // nil if the volume is not encrypted
	group      *replication.Group
	hosted     *host.Replica // the local replica, which the host opens and closes
	fs         *cachefs.FS
	device     atomic.Pointer[cachefs.Device] // set once a block volume is open
	reader     atomic.Pointer[reads.Reader]   // set once this process owns the volume
	client     *holder.Client                 // nil in the owner of a shared volume
	remote     atomic.Pointer[remote.Client]  // set for a remote mount
	remoteDisk atomic.Pointer[remote.Disk]    // replaces device on a remote mount
	session    *session.Session
	trace      *telemetry.VolumeRecorder
	growth     growth
	limiter    *pace.Volume

	settings atomic.Pointer[health.Settings] // set once the session has started

	mu    sync.Mutex
	state string // a volume state of package status
	ready bool   // group and fs are set and no longer change

	groupApplied atomic.Bool // this process has applied fsGroup to the disk of a remote mount
	// foundUnmounted means that this process has found that disk unmounted, so fsGroup remains due
	// after a mount whose walk fails.
	foundUnmounted atomic.Bool

	beganEpoch bool // the replica's log has been given an Owner record
	leftOpen   bool // close timed out on requests in flight and left everything open
}

// FS implements backup.Mount.
func (v *volume) FS() *cachefs.FS {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.fs
}

func (v *volume) setState(state string) {
	v.mu.Lock()
	v.state = state
	v.mu.Unlock()
}

func (v *volume) open(ctx context.Context) error {
	sampling, err := samplingOf(v.spec.Trace)
	if err != nil {
		return err
	}
	v.trace = v.s.trace.Volume(v.binding.Name(), sampling)
	v.trace.SetClaim(v.spec.Claim)
	v.setState(status.Recovering)
	if err := v.openAndMount(ctx, sampling); err != nil {
		return err
	}
	v.backup.StartShipping(ctx)
	v.trace.SetTree(v.session, v.spec.DirectoryNames())
	if v.spec.FSType == "" { // a block volume becomes Mounted in bringUpDisk
		v.growth.size.Store(int64(v.fs.Capacity().Size))
		v.trace.TraceFirstIO(v.s.workflow)
		v.setState(status.Mounted)
	}
	return nil
}

func (v *volume) openAndMount(ctx context.Context, sampling telemetry.Sampling) (err error) {
	if sampling.Mode != telemetry.SampleOff {
		var span trace.Span
		ctx, span = v.s.trace.Start(v.s.trace.Join(ctx, v.s.workflow), "volume.open",
			trace.WithAttributes(telemetry.VolumeKey.String(v.binding.Name())))
		defer func() { telemetry.End(span, err) }()
	}
	defer v.backup.PauseDownload()() // other replicas would first have to copy what it fetches
	if err = v.openLog(ctx); err == nil && v.needsVoters() {
		err = telemetry.Step(ctx, "volume.voters", v.awaitVoters)
	}
	if err == nil {
		err = v.openDevice(ctx)
	}
	if err == nil {
		err = telemetry.Step(ctx, "volume.fs_group", v.applyFSGroup)
	}
	if err == nil {
		err = v.backup.FenceLog()
	}
	if err != nil {
		v.setState(failure.State(err))
		return err
	}
	if err = telemetry.Step(ctx, "volume.mount", v.mount); err != nil {
		v.setState(status.Failed)
	}
	return err
}

func (v *volume) openLog(ctx context.Context) error {
	// Attach first, because the FUSE session determines which acknowledged writes and open files of
	// the previous sidecar are still relevant.
	var err error
	if v.client, err = v.attach(ctx); err != nil {
		return fmt.Errorf("attach to the mount: %w", err)
	}
	return v.s.cfg.withCommand(v.withCheckAdvice(v.openReplica(ctx)))
}

// openReplica has the host open the volume's local replica, and then takes ownership of the volume.
func (v *volume) openReplica(ctx context.Context) error {
	if err := telemetry.Step(ctx, "volume.replica", v.joinGroup); err != nil {
		return err
	}
	return telemetry.Step(ctx, "volume.ownership", v.takeOwnership)
}

func (v *volume) joinGroup(ctx context.Context) error {
	if err := v.binding.Prepare(ctx); err != nil {
		return err
	}
	keys, err := v.binding.OpenKeys(ctx)
	if err != nil {
		return err
	}
	// RestoreOnce has work to do here only if the Volume object was replaced after RestoreAll.
	if err := v.restorer.RestoreOnce(ctx, keys); err != nil {
		return err
	}
	v.s.host.AddOwner(v.binding.Name(), v.trace)
	r, err := v.s.host.JoinOwn(ctx, v.binding.Name(), keys.ID())
	if err != nil {
		return err
	}
	group := r.Group()
	if group == nil {
		return fmt.Errorf("replica %s is not open for writing", r.ID())
	}
	v.mu.Lock()
	v.hosted, v.keys, v.group = r, r.Keys(), group
	v.mu.Unlock()
	return nil
}

// beginEpoch recovers the previous owner's writes and begins a new epoch. It returns the settings of a
// file system without a mount, and the number of recovered records.
func (v *volume) beginEpoch(ctx context.Context) (cfg cachefs.Config, recovered int, err error) {
	if recovered, err = v.group.Recover(ctx); err != nil {
		return cfg, 0, fmt.Errorf("recover the previous sidecar's acknowledged writes: %w", err)
	}
	if err := v.remountIfStale(ctx); err != nil {
		return cfg, 0, err
	}
	if err := v.takeEpoch(ctx); err != nil {
		return cfg, 0, fmt.Errorf("acquire the next ownership epoch: %w", err)
	}
	owner, err := v.ownerRecord()
	if err != nil {
		return cfg, 0, err
	}
	v.beganEpoch = true
	if err := v.group.BeginEpoch(ctx, owner); err != nil {
		return cfg, 0, fmt.Errorf("begin ownership epoch %d: %w", owner.Name.Epoch, err)
	}
	return cachefs.Config{
		Log: v.group, State: v.group.Store(), Source: v.group, Keys: v.keys, Epoch: owner.Name.Epoch, Incarnation: owner.Name.Incarnation,
		Session: cachefs.SharedSession, SoleClient: v.binding.Object().Remote, Size: uint64(v.binding.Object().Size), Free: v.group.Free,
		Memory: v.s.memory.Budget(), Now: v.s.cfg.now, Logger: v.s.cfg.Logger.With("volume", v.binding.Name()),
	}, recovered, nil
}

// takeOwnership begins a new epoch and opens the file system.
func (v *volume) takeOwnership(ctx context.Context) error {
	cfg, n, err := v.beginEpoch(ctx)
	if err != nil {
		return err
	}
	if err := v.backup.CheckTier(ctx, v.group.Store()); err != nil {
		return err
	}
	if cfg.Log, err = v.backup.WrapLog(v.group, v.keys); err != nil {
		return err
	}
	reader := reads.New(reads.Config{Store: v.group.Store(), Group: v.group, WhenBusy: v.readsWhenBusy, Logger: cfg.Logger})
	v.reader.Store(reader)
	cfg.Replicas = reader
	if v.client != nil {
		cfg.Session, cfg.NewSession = v.client.SessionID, v.client.Unused()
	}
	fs, err := cachefs.Open(ctx, cfg, v.binding.Object().Phase == v1alpha1.VolumeBootstrapping)
	if err != nil {
		return fmt.Errorf("open file system: %w", err)
	}
	v.mu.Lock()
	v.fs, v.ready = fs, true
	v.mu.Unlock()
	if err := v.recordSession(); err != nil {
		return fmt.Errorf("record the FUSE session ID: %w", err)
	}
	v.s.cfg.Logger.Info("volume is open", "volume", v.binding.Name(), "epoch", cfg.Epoch,
		"recovered", n, "index", v.group.Status().Applied, "settings", v.spec.Flag())
	return v.binding.MarkReady(ctx)
}

// takeEpoch acquires the next epoch in the Volume object. In a cluster the epoch also exceeds the
// newest epoch in the Raft log, because the object may have been restored from a backup.
func (v *volume) takeEpoch(ctx context.Context) (err error) {
	var newest record.Epoch
	if v.s.cfg.inCluster() {
		if newest, err = v.group.AwaitNewestEpoch(ctx); err != nil {
			return err
		}
	}
	return v.binding.Modify(ctx, func(o *v1alpha1.Volume) {
		if transition.NextEpoch(o, uint64(newest)); transition.OwnedForRevert(o) {
			return
		}
		if o.OwnerNode = v.s.cfg.Node; !o.KeeperOwned() {
			o.OwnerPod, o.OwnerUID = v.s.cfg.Pod, v.s.cfg.PodUID
		}
		o.Size = max(o.Size, v.spec.Size)
	})
}

// ownerRecord returns the record that begins the epoch acquired by takeEpoch. The record carries a
// new encryption salt.
func (v *volume) ownerRecord() (*record.Record, error) {
	o := v.binding.Object()
	value := make([]byte, 8+seal.SaltSize)
	meta.PutEpoch(value, record.Epoch(o.Epoch))
	if _, err := v.s.cfg.rand.Read(value[8:]); err != nil {
		return nil, fmt.Errorf("generate an encryption salt: %w", err)
	}
	return &record.Record{
		Kind: record.Owner, Time: v.s.cfg.now().UnixNano(),
		Name: record.Name{Epoch: record.Epoch(o.Epoch), Incarnation: record.Incarnation(o.Incarnation)},
		Muts: []record.Mutation{{Key: meta.SaltKey(o.Incarnation), Value: value}},
	}, nil
}

// close stops the session, log shipping and the file system, in that order. If requests in flight
// do not complete in time, close leaves everything open, and the process exits as if it had been
// killed. The kernel then keeps those requests for the next sidecar, whereas closing the replica
// would fail them.
func (v *volume) close() {
	drained := v.session == nil || v.drainRequests()
	v.backup.StopShipping()
	if !drained {
		v.leftOpen = true
		v.hosted.KeepOpen()
		v.setState(status.Offline)
		return
	}
	if v.fs != nil {
		v.fs.Close()
	}
	v.setState(status.Offline)
	// The FUSE descriptor stays open until the process exits, because workers may be blocked
	// reading it.
}
