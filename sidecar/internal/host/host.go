// Package host serves the replicas that the tenant's Volume objects place on this node, both for the
// pod's own volumes and for the volumes of other pods.
//
// A member is a replica as the Volume object lists it. A replica group is the Raft group of a
// volume's members. The owner is the sidecar of the pod that has the volume mounted. A keeper is a
// process without volumes of its own, which only serves replicas. A survivor is the one member that
// continues after an operator has accepted the loss of quorum.
package host

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/sidecar/internal/disks"
	"github.com/remora-storage/remora/telemetry"
)

// Host serves the replicas that belong on this node. It runs a reconcile loop over the Volume
// objects:
//
//  1. poll reads the objects. The pod's own volumes do not wait for the loop; see JoinOwn.
//  2. The joiner creates a replica that an object needs on this node, and makes the replica durable
//     before the object lists it. The replica is empty. It may start a new log only in the phase
//     Bootstrapping, which the last initial member sets when it joins.
//  3. serve opens each local member whose disk directory this process has locked. In dev mode it
//     also records the serving pod and its address in the object.
//  4. closeRemoved closes replicas that are no longer members.
//  5. repair handles replicas that have stopped or are corrupt.
//
// Only one process serves a disk directory. In a cluster the node plugin chooses that process. In
// dev mode a pod's sidecar takes disk-0 unless another pod uses it, and a keeper takes all unlocked
// directories. A volume whose pod runs on this node is left to that pod's sidecar, unless a
// directory of this process already holds a replica of the volume.
type Host struct {
	cfg *Config

	// Each of these parts has its own lock. The lock order is joiner.mu, replicas.mu, then any one of
	// the others.
	volumes  *volumeCache
	replicas *replicaSet
	joiner   *joiner
	opener   *opener
	peers    *peers
	permit   *shutdownPermit
	losses   *lossLimiter
	errs     *errorLog

	ctx         context.Context // parent of all work that the Host starts
	stop        context.CancelFunc
	work        sync.WaitGroup
	lostClosing sync.WaitGroup // replicas that were marked lost and are still closing
	triggered   chan struct{}  // triggers a reconciliation
	ended       chan error     // see Fatal

	// Only the reconcile loop uses these fields.
	parked     map[diskdir.ID]*Replica
	lastForget time.Time // when forgetRemoved last ran
}

// New returns a Host that serves nothing until Start is called.
func New(cfg Config) *Host {
	h := &Host{
		cfg:       &cfg,
		volumes:   newVolumeCache(&cfg),
		replicas:  &replicaSet{byID: map[diskdir.ID]*Replica{}},
		losses:    &lossLimiter{byVolume: map[string]lostCount{}},
		errs:      &errorLog{cfg: &cfg, last: map[string]string{}},
		triggered: make(chan struct{}, 1),
		ended:     make(chan error, 1),
		parked:    map[diskdir.ID]*Replica{},
	}
	h.joiner = &joiner{cfg: h.cfg, volumes: h.volumes}
	h.peers = &peers{cfg: h.cfg, volumes: h.volumes, replicas: h.replicas, errs: h.errs, trigger: h.trigger}
	h.peers.listen = h.peers.openTransport
	h.permit = &shutdownPermit{volumes: h.volumes, replicas: h.replicas, peers: h.peers}
	h.peers.permit = h.permit
	h.opener = &opener{cfg: h.cfg, volumes: h.volumes, peers: h.peers, trigger: h.trigger}
	h.opener.open = h.opener.openGroup
	return h
}

// Start starts the reconcile loop, which runs until Stop or Close.
func (h *Host) Start(ctx context.Context) {
	// The replicas must outlive ctx, because the mounts need them to shut down cleanly.
	h.ctx, h.stop = context.WithCancel(context.WithoutCancel(ctx))
	h.work.Go(h.run)
}

// Close stops the Host and closes all replicas and peer connections.
func (h *Host) Close() error {
	if h.stop == nil {
		return nil
	}
	h.Stop()
	h.lostClosing.Wait()
	all := slices.AppendSeq(h.replicas.list(), maps.Values(h.parked))
	net := h.peers.current()
	errs := make([]error, len(all))
	var closing sync.WaitGroup
	for n, r := range all {
		closing.Go(func() { errs[n] = r.Close() })
	}
	closing.Wait()
	if net != nil {
		errs = append(errs, net.Close())
	}
	return errors.Join(errs...)
}

// trigger schedules a reconciliation without waiting for it.
func (h *Host) trigger() {
	select {
	case h.triggered <- struct{}{}:
	default:
	}
}

// fail requests that the process exit. Only the first error is kept.
func (h *Host) fail(why error) {
	select {
	case h.ended <- why:
	default:
	}
}

// Fatal returns a channel that receives an error when the process must exit to recover.
func (h *Host) Fatal() <-chan error { return h.ended }

// Object returns the latest known state of a Volume that has several replicas or belongs to this pod.
func (h *Host) Object(volume string) (v1alpha1.Volume, bool) { return h.volumes.get(volume) }

// Modify applies change to a Volume as authority.Modify does, and caches the result.
func (h *Host) Modify(ctx context.Context, volume string, change func(*v1alpha1.Volume) error,
) (v1alpha1.Volume, error) {
	return h.volumes.modify(ctx, volume, change)
}

// DiskForNew opens the disk directory in which a new replica of the volume belongs.
func (h *Host) DiskForNew(ctx context.Context, o *v1alpha1.Volume) (*disks.Directory, error) {
	return h.joiner.diskForNew(ctx, o)
}

// AddOwner announces that the pod begins to open one of its own volumes, whose spans go to trace.
// The Host does not open the volume's replica before this call.
func (h *Host) AddOwner(volume string, trace *telemetry.VolumeRecorder) {
	h.opener.traces.Store(volume, trace)
}

// ServeShutdownPermit acquires (POST) or releases (DELETE) the shutdown permit.
func (h *Host) ServeShutdownPermit(w http.ResponseWriter, r *http.Request) { h.permit.serveHTTP(w, r) }

// Reporter returns the read-only view of the Host that status, readiness and metrics use.
func (h *Host) Reporter() *Reporter {
	return &Reporter{cfg: h.cfg, volumes: h.volumes, replicas: h.replicas, peers: h.peers, losses: h.losses}
}

// Stop ends the reconcile loop and waits for background work, but leaves the replicas open. It
// requires a previous call to Start.
func (h *Host) Stop() {
	h.stop()
	h.work.Wait()
}
