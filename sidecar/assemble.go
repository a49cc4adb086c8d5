package sidecar

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/internal/membudget"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/sidecar/internal/backup"
	"github.com/remora-storage/remora/sidecar/internal/binding"
	"github.com/remora-storage/remora/sidecar/internal/clusterview"
	"github.com/remora-storage/remora/sidecar/internal/disks"
	"github.com/remora-storage/remora/sidecar/internal/host"
	"github.com/remora-storage/remora/sidecar/internal/pace"
	"github.com/remora-storage/remora/sidecar/internal/remote"
	"github.com/remora-storage/remora/sidecar/internal/restorer"
	"github.com/remora-storage/remora/sidecar/internal/sysmon"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/sidecar/session"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/ship"
	"github.com/remora-storage/remora/webhook/spec"
)

// sidecar holds the parts of a running sidecar or keeper process.
type sidecar struct {
	cfg      Config
	auth     host.Objects
	cluster  *clusterview.Cache // nil in dev mode
	trace    *telemetry.Recorder
	workflow telemetry.Workflow // see podsocket.Pod
	disks    *disks.Set
	host     *host.Host
	reporter *host.Reporter
	backup   *backup.Service
	volumes  []*volume
	readers  []*volume // the volumes of ReadOnlyMany claims, which are not in volumes
	remotes  []*volume // the remote mounts, which are not in volumes either
	shared   *sharedVolumes
	lacks    atomic.Pointer[[]string] // features that the node lacks, as reported by the node plugin

	memory        memory
	helper        *session.Helper
	background    *pace.Background
	damper        *sysmon.Damper
	blocks        *blockMetrics
	sharedMetrics *remote.Metrics
	diskUsage     diskUsage
	flusher       bool // result of block.BecomeFlusher

	terminating     chan struct{} // closed when the pod's preStop hook has run
	terminatingOnce sync.Once
}

// newSidecar creates the parts of a sidecar and connects them. It opens no disk and no mount. The
// caller must call closeTrace.
func newSidecar(cfg Config) (_ *sidecar, err error) {
	s := &sidecar{cfg: cfg, auth: authority.Files{Dir: strings.TrimPrefix(cfg.Authority, "file:")},
		background: pace.NewBackground(), damper: sysmon.NewDamper(), helper: session.NewHelper(cfg.Ask),
		memory: newMemory(&cfg, membudget.ReadCgroup(os.DirFS("/"))), terminating: make(chan struct{})}
	if cfg.inCluster() {
		s.cluster = clusterview.New(s.cfg.plugin())
		s.auth = s.cluster
	}
	cfg.Telemetry.Nodes = func(volume string) map[uint64]string { return s.reporter.NodesOf(volume) }
	if s.trace, err = newRecorder(cfg); err != nil {
		return nil, err
	}
	registry, syncs := s.trace.Registry(), disks.NewSyncHistogram()
	s.disks = disks.New(disks.Config{Root: cfg.Disks, Tenant: cfg.Namespace, SegmentBytes: cfg.SegmentBytes,
		Owns: s.cfg.owns, Syncs: syncs, OnSync: s.damper.Busy, FS: cfg.fs, Rand: cfg.rand, Logger: cfg.Logger,
		Memory: s.memory.SharedMemory})
	if cfg.Mode == ModeDev {
		s.disks.SetFormat(diskdir.NewestFormat)
	}
	s.shared, s.sharedMetrics = newSharedVolumes(s), remote.NewMetrics()
	s.host = host.New(s.hostConfig())
	s.reporter = s.host.Reporter()
	if cfg.relayed() {
		s.disableUnsupported()
	}
	s.backup = backup.New(s.backupConfig())
	for _, v := range s.cfg.Volumes {
		switch {
		case v.HasRemoteMount():
			s.remotes = append(s.remotes, s.newBoundVolume(v))
		case v.Bucket.ReadOnly:
			s.readers = append(s.readers, s.newVolume(v))
		default:
			s.volumes = append(s.volumes, s.newVolume(v))
		}
	}
	s.blocks = newBlockMetrics(s)
	if err := errors.Join(registry.Register(s.disks), registry.Register(s.reporter)); err != nil {
		return nil, errors.Join(err, s.closeTrace())
	}
	registry.MustRegister(syncs, spaceMetrics{s}, ship.Collector(s.backup.Shippers), s.blocks, usageMetrics{s}, limitMetrics{s},
		blockedMetrics{s}, s.sharedMetrics, s.memory.Budget())
	return s, nil
}

// allVolumes returns the pod's volumes, including the read-only and remote ones.
func (s *sidecar) allVolumes() []*volume { return slices.Concat(s.volumes, s.readers, s.remotes) }

// owned returns the volumes whose file systems this process has, or is about to open.
func (s *sidecar) owned() []*volume { return slices.Concat(s.volumes, s.shared.owned()) }

func (s *sidecar) hostConfig() host.Config {
	cfg := &s.cfg
	return host.Config{
		Tenant: cfg.Namespace, Node: cfg.Node, Pod: cfg.Pod, Keeper: cfg.Keeper, Owns: cfg.owns,
		Objects: s.auth, Cluster: s.cluster, Disks: s.disks, KeyDir: cfg.keyDir(),
		Networked: cfg.Identity != "" || cfg.Mode == ModeNode, Identity: cfg.Identity, Listener: cfg.Peers,
		RebuildRate: cfg.RebuildRate, WitnessBytes: cfg.WitnessBytes, Background: s.background,
		QueueBytes: s.memory.queueBytes(len(cfg.Volumes)),
		Attach: func(g *replication.Group, o *v1alpha1.Volume, r *diskdir.Replica, keys *seal.Keys) {
			s.backup.Attach(g, o, r, keys) // s.backup is created after the host
		},
		Shared: s.shared.set, SharedTrace: s.sharedTrace, ServeRemote: s.shared.serve,
		Advise: cfg.withCommand, Trace: s.trace, Registry: s.trace.Registry(), FS: cfg.fs, Rand: cfg.rand, Logger: cfg.Logger,
	}
}

func (s *sidecar) backupConfig() backup.Config {
	cfg := &s.cfg
	return backup.Config{
		Disks:  s.cfg.Disks,
		Tenant: cfg.Namespace, Node: cfg.Node, InCluster: cfg.inCluster(), KeyDir: cfg.keyDir(),
		Bucket: cfg.Bucket, Relay: s.pluginIf(cfg.relayed()), Cluster: s.cluster, Objects: s.auth, Host: s.host,
		Pace: s.background.Pace, InlineManifestBytes: cfg.InlineManifestBytes,
		Trace: s.trace, FS: cfg.fs, Rand: cfg.rand, Now: cfg.now, Logger: cfg.Logger,
	}
}

// newBoundVolume returns a volume without the parts that need a replica or a bucket.
func (s *sidecar) newBoundVolume(requested spec.Volume) *volume {
	cfg := &s.cfg
	v := &volume{s: s, spec: requested, state: status.Pending, limiter: pace.NewVolume()}
	v.binding = binding.New(binding.Config{
		Spec: requested, Name: cfg.volumeName(requested), Tenant: cfg.Namespace, Node: cfg.Node,
		Objects: s.auth, Plugin: s.pluginIf(cfg.inCluster()), KeyDir: cfg.keyDir(), Rand: cfg.rand, Logger: cfg.Logger,
	})
	return v
}

func (s *sidecar) newVolume(requested spec.Volume) *volume {
	cfg, v := &s.cfg, s.newBoundVolume(requested)
	v.backup = s.backup.Add(v.binding, v)
	v.restorer = restorer.New(&restorer.Config{
		Tenant: cfg.Namespace, Node: cfg.Node, Disks: cfg.Disks, InCluster: cfg.inCluster(),
		Objects: s.auth, Events: s.pluginIf(cfg.relayed()), Advise: cfg.withCommand,
		FS: cfg.fs, Logger: cfg.Logger,
	}, v.binding, v.backup, v.setState)
	return v
}

// pluginIf returns the client of the node plugin if use is true, and nil otherwise.
func (s *sidecar) pluginIf(use bool) *podsocket.Client {
	if !use {
		return nil
	}
	return new(s.cfg.plugin())
}

// disableUnsupported turns off the class settings that cannot work in a cluster if the class has no
// bucket: eviction of cold data, and log shipping.
func (s *sidecar) disableUnsupported() {
	s.cfg.Volumes = slices.Clone(s.cfg.Volumes)
	for i := range s.cfg.Volumes {
		v := &s.cfg.Volumes[i]
		if v.Eviction().Enabled() && v.Bucket.Class == "" {
			s.cfg.Logger.Warn("eviction is disabled: the class sets evictAbove or evictAfter but has no bucket", "volume", v.Name)
			v.EvictAbove, v.Bucket.EvictAfter = 0, 0
		}
		if v.Ship > 0 && v.Bucket.Class == "" {
			s.cfg.Logger.Warn("log shipping is disabled: the class sets ship but has no bucket", "volume", v.Name)
			v.Ship = 0
		}
	}
}

// newRecorder starts the recorder of spans and metrics. If the span exporter cannot be set up, the
// recorder runs without it, so that the pod still gets its volumes.
func newRecorder(cfg Config) (*telemetry.Recorder, error) {
	t := cfg.Telemetry
	t.Service, t.Logger = cmp.Or(t.Service, "remora-sidecar"), cfg.Logger
	t.Resource = maps.Clone(t.Resource)
	if t.Resource == nil {
		t.Resource = map[string]string{}
	}
	t.Resource["service.instance.id"] = cmp.Or(t.Resource["service.instance.id"], cfg.PodUID, cfg.Pod)
	maps.Copy(t.Resource, map[string]string{
		"k8s.pod.name": cfg.Pod, "k8s.namespace.name": cfg.Namespace, "k8s.node.name": cfg.Node, "k8s.pod.uid": cfg.PodUID})
	switch kind, name, _ := strings.Cut(t.Workload, "/"); kind {
	case "DaemonSet", "Deployment", "Job", "ReplicaSet", "StatefulSet": // OpenTelemetry names no other kinds
		t.Resource["k8s."+strings.ToLower(kind)+".name"] = name
	}
	r, err := telemetry.New(t)
	if err != nil && t.Endpoint != "" {
		cfg.Logger.Error("cannot set up the span exporter; continuing without exporting traces", "err", err)
		t.Endpoint = ""
		r, err = telemetry.New(t)
	}
	return r, err
}

// traceFlushTimeout limits the final flush of spans at shutdown.
const traceFlushTimeout = 2 * time.Second

func (s *sidecar) closeTrace() error {
	ctx, cancel := context.WithTimeout(context.Background(), traceFlushTimeout)
	defer cancel()
	return s.trace.Close(ctx)
}
