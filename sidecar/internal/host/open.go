package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"go.opentelemetry.io/otel/trace"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/internal/replication/members"
	"github.com/remora-storage/remora/internal/replication/transport"
	"github.com/remora-storage/remora/internal/replication/wire"
	"github.com/remora-storage/remora/sidecar/internal/disks"
	"github.com/remora-storage/remora/sidecar/internal/failure"
	"github.com/remora-storage/remora/sidecar/internal/keyfile"
	"github.com/remora-storage/remora/telemetry"
)

// opener opens replicas and connects their replica groups to the transport and the Volume objects.
type opener struct {
	cfg     *Config
	volumes *volumeCache
	peers   *peers
	trigger func() // triggers a reconciliation

	// open is openGroup, except in tests. It takes ownership of the opening's replica, and closes
	// that replica on failure.
	open func(context.Context, *Replica, opening) (hostedGroup, error)

	traces sync.Map // *telemetry.VolumeRecorder by volume name, for the volumes passed to AddOwner
}

// hasOwner reports whether AddOwner has been called for the volume.
func (op *opener) hasOwner(volume string) bool {
	_, ok := op.traces.Load(volume)
	return ok
}

// traceOf returns the span recorder of one of the pod's own volumes, or nil for any other volume.
func (op *opener) traceOf(volume string) *telemetry.VolumeRecorder {
	stored, _ := op.traces.Load(volume)
	trace, _ := stored.(*telemetry.VolumeRecorder)
	return trace
}

// opening holds what is needed to open a replica's end of its replica group.
type opening struct {
	object  v1alpha1.Volume
	replica *diskdir.Replica
	disk    *disks.Directory
	keys    *seal.Keys
}

func (op *opener) openReplica(ctx context.Context, r *Replica, what opening) (_ hostedGroup, err error) {
	if what.replica, err = what.disk.OpenReplica(&what.object, r.id, r.witness); err != nil {
		return nil, err
	}
	return op.open(ctx, r, what)
}

// openGroup starts a replica as a member of its replica group.
func (op *opener) openGroup(ctx context.Context, r *Replica, what opening) (hostedGroup, error) {
	peers := op.peersOf(ctx, r.volume, what.replica)
	peers.Force = what.object.Survivor == r.id.String()
	peers.Witness, peers.KeepBytes = r.witness, op.cfg.WitnessBytes
	if o := &what.object; !o.UsesReplicaGroup() || o.Phase == v1alpha1.VolumeBootstrapping && o.Member(r.id.String()).Votes() {
		for _, m := range o.Members {
			if !m.Votes() {
				continue // a learner is not an initial member
			}
			id, err := diskdir.ParseID(m.Replica)
			if err != nil {
				return nil, errors.Join(fmt.Errorf("invalid replica ID in the Volume object: %w", err), what.replica.Close())
			}
			peers.Founders = append(peers.Founders, uint64(id))
		}
	}
	trace := op.traceOf(r.volume)
	if what.object.KeeperOwned() && !r.witness && op.cfg.SharedTrace != nil {
		trace = op.cfg.SharedTrace(&what.object)
	}
	g, err := what.disk.Disk.OpenGroup(replication.GroupConfig{Replica: what.replica, Keys: what.keys,
		Trace: trace, Logger: op.cfg.Logger.With("volume", r.volume), Peers: peers})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w; %w", err, failure.ErrRestartRequired), what.replica.Close())
	}
	if !r.witness {
		op.cfg.Attach(g, &what.object, what.replica, what.keys)
	}
	return &peerGroup{g}, nil
}

func (op *opener) openParked(ctx context.Context, o *v1alpha1.Volume, r *Replica) (_ *replication.Group, err error) {
	cfg := replication.GroupConfig{Logger: op.cfg.Logger.With("replica", r.id.String())}
	if !r.witness {
		if cfg.Keys, err = op.keys(ctx, o); err != nil {
			return nil, err
		}
	}
	if cfg.Replica, err = r.disk.OpenReplica(o, r.id, r.witness); err != nil {
		return nil, err
	}
	cfg.Peers = op.peersOf(ctx, o.Name, cfg.Replica)
	cfg.Peers.Tick, cfg.Peers.Witness = -1, r.witness
	group, err := r.disk.Disk.OpenGroup(cfg)
	if err != nil {
		return nil, errors.Join(err, cfg.Replica.Close())
	}
	return group, nil
}

// keys returns the encryption keys of a volume, or nil if the volume is not encrypted.
func (op *opener) keys(ctx context.Context, o *v1alpha1.Volume) (*seal.Keys, error) {
	if o.KeyID == "" {
		return nil, nil
	}
	key, path, err := op.readKey(ctx, o.Name)
	if err != nil {
		return nil, fmt.Errorf("get the volume's encryption key: %w", err)
	}
	keys, err := seal.New(key, op.cfg.Tenant)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if keys.ID() != o.KeyID {
		return nil, fmt.Errorf("%s contains key %s, but the volume is encrypted with key %s; "+
			"restore the correct key; no data was modified", path, keys.ID(), o.KeyID)
	}
	return keys, nil
}

// readKey returns a volume's key, and the key's location for error messages.
func (op *opener) readKey(ctx context.Context, volume string) (key []byte, where string, err error) {
	if op.cfg.Cluster == nil {
		where = keyfile.Path(op.cfg.KeyDir, volume)
		key, err = keyfile.Read(where)
		return key, where, err
	}
	if op.cfg.Keeper { // a keeper retries later, and must stay able to release the directory
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, volumeTimeout)
		defer cancel()
	}
	key, err = op.cfg.Cluster.Key(ctx, volume)
	return key, "the volume's Secret", err
}

// bulkKind identifies a bulk request between the members of a replica group. The body holds the
// actual request.
const bulkKind = 1

// peersOf returns the callbacks through which a replica reaches its peers and reads and updates the
// Volume object.
func (op *opener) peersOf(ctx context.Context, volume string, replica *diskdir.Replica) *replication.PeersConfig {
	info := replica.Info()
	header := func(kind uint8, to uint64) transport.Header {
		return transport.Header{Kind: kind, Group: uint64(info.Group), From: uint64(info.Replica), To: to}
	}
	return &replication.PeersConfig{
		SendShared: func(to uint64, kind uint8, shared replication.Shared, parts ...[]byte) {
			if net, addr := op.peers.route(volume, to); net != nil {
				head := header(kind, to)
				head.Sums, head.Buffers = shared.Sums, shared.Buffers
				net.Queue(addr, head, parts...)
			}
		},
		Flush: func(to uint64) {
			if net, addr := op.peers.route(volume, to); net != nil {
				net.Flush(addr)
			}
		},
		Fetch: func(ctx context.Context, from uint64, request []byte) (io.ReadCloser, error) {
			head := header(bulkKind, from)
			return op.peers.bulk(ctx, volume, transport.Request{Kind: head.Kind, Group: head.Group, From: head.From, To: head.To,
				Body: request, Urgent: request[0] == wire.BulkBlocks})
		},
		Members:     func() []members.Member { return op.volumes.wantedMembers(volume) },
		Node:        func(replica uint64) string { return op.volumes.nodeOf(volume, replica) },
		Failed:      op.trigger,
		Pace:        op.cfg.paceBackground,
		Smooth:      func() bool { return op.cfg.Cluster != nil && op.cfg.Cluster.Assigned(volume).Smooth },
		RebuildRate: func() int64 { return op.cfg.rebuildRate(volume).BytesPerSecond() },
		Span:        func(name string) trace.Span { return op.startSpan(volume, info.Replica.String(), name) },
		Copies: func() int {
			o, _ := op.volumes.get(volume)
			return o.Voters()
		},
		Changed: func(index uint64, voters, learners []uint64, leads bool) {
			if o, _ := op.volumes.get(volume); !leads || !o.UsesReplicaGroup() {
				op.trigger()
				return
			}
			if err := op.volumes.recordMembers(ctx, volume, index, voters, learners); err != nil && ctx.Err() == nil {
				op.cfg.Logger.Warn("cannot record the Raft membership in the Volume object, retrying", "volume", volume, "err", err)
			}
		},
	}
}

// startSpan starts a span of a replica's background work. For a learner, it is part of the rebuild's
// trace.
func (op *opener) startSpan(volume, replica, name string) trace.Span {
	ctx := context.Background()
	o, _ := op.volumes.get(volume)
	if m := o.Member(replica); m != nil && !m.Votes() {
		ctx = op.cfg.Trace.Join(ctx, telemetry.Rebuild(replica))
	}
	_, span := op.cfg.Trace.Start(ctx, name, trace.WithAttributes(telemetry.VolumeKey.String(volume)))
	return span
}
