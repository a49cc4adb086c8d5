package replication

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/membudget"
	"github.com/remora-storage/remora/internal/replication/apply"
	"github.com/remora-storage/remora/internal/replication/catchup"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/recordlog"
	"github.com/remora-storage/remora/telemetry"
)

// ErrOpenedBefore means that this process has already opened the replica once, and no longer has
// the replica's journal history.
var ErrOpenedBefore = errors.New(
	"this process has already opened the replica once; restart the process to reopen it")

// ErrNeedsPeers means that the replica has recorded its group's membership, but GroupConfig.Peers
// is nil.
var ErrNeedsPeers = errors.New(
	"the replica has or had peers, so it cannot be opened without a peer configuration")

// PeersConfig configures how a replica discovers and reaches its peers.
type PeersConfig = local.PeersConfig

// Shared describes the content in a message to a peer.
type Shared = local.Shared

// GroupConfig configures one replica and its group.
type GroupConfig struct {
	Replica *diskdir.Replica
	Keys    *seal.Keys // the volume's keys; nil disables encryption
	Trace   *telemetry.VolumeRecorder
	Logger  *slog.Logger
	Peers   *PeersConfig // if nil, the replica is alone and cannot gain peers while it is open
	// Committed, if set, is called in order for every committed entry. The record is nil for Raft's
	// internal entries. After a restart, the entries after the checkpoint are reported again. The
	// callback must not call the group or keep the record. It is intended for simulations.
	Committed func(index record.Index, term uint64, r *record.Record)
}

// OpenGroup opens the replica's store and replays the committed log. It returns once the store is
// up to date and the checkpoint that ends the replay is durable.
func (d *Disk) OpenGroup(cfg GroupConfig) (*Group, error) {
	info := cfg.Replica.Info()
	if d.wasTaken(keyOf(info)) {
		return nil, ErrOpenedBefore
	}
	if cfg.Peers == nil {
		if cfg.Replica.GroupState().Members != nil {
			return nil, ErrNeedsPeers
		}
		cfg.Peers = &PeersConfig{Founders: []uint64{uint64(info.Replica)}, Tick: -1}
	}
	g := d.newGroup(cfg)
	if err := g.replica.OpenStore(); err != nil {
		g.memory.Close()
		return nil, err
	}
	if err := g.replay(); err != nil {
		d.detach(g)
		return nil, errors.Join(g.replica.MarkIfDamaged(err), g.replica.CloseStore())
	}
	g.ctx, g.stop = context.WithCancel(context.Background())
	if !g.log.Alone() {
		g.startCatchUp()
	}
	if !d.cfg.Manual {
		g.running.Go(g.apply.Run)
	}
	if g.hasClock() {
		g.running.Go(g.runClock)
	}
	if !d.cfg.Manual && !g.replica.IsWitness() {
		g.running.Go(func() { g.filler.RunScrubs(g.ctx) })
		g.running.Go(func() { g.runConversion(g.ctx) })
	}
	return g, nil
}

// surveyAbove is the size of a replica, in MiB, up to which it reads all its blobs before it serves.
const surveyAbove = 16 << 10

// newGroup creates and connects the components of a replica.
func (d *Disk) newGroup(cfg GroupConfig) *Group {
	g := &Group{key: keyOf(cfg.Replica.Info()), disk: d, convert: make(chan struct{}, 1),
		memory: d.cfg.Memory.Budget().Open(membudget.Records)}
	g.replica = local.New(local.Config{
		Dir: cfg.Replica, FS: d.fs, Keys: cfg.Keys, Peers: *cfg.Peers, Logger: cfg.Logger,
		StoreOptions: store.Config{
			Rand: d.cfg.Rand, MemTableBytes: d.cfg.MemTableBytes, Offline: d.cfg.Manual, OnFull: g.stalled,
			Smooth: cfg.Peers.Smooth, Load: d.load, MinFiledBlocks: d.cfg.MinFiledBlocks, Memory: d.cfg.Memory,
			SurveyAbove: surveyAbove},
	})
	g.log = recordlog.New(recordlog.Config{
		Replica: g.replica, Journal: d.journal, Disk: d, Load: d.load, Trace: cfg.Trace, OnCommit: cfg.Committed,
		MaxUnaccepted: d.cfg.MaxUnaccepted, MaxUnapplied: d.cfg.MaxUnapplied, PlaceBytes: d.cfg.PlaceBytes,
		Memory: g.memory,
	})
	g.apply = apply.New(apply.Config{
		Replica: g.replica, Log: g.log, JournalEnd: d.journal.End, DiskRoom: d.spare,
		OnOpened: g.startCatchUp, OnChanged: g.checkConversion,
		Delay: d.cfg.ApplyDelay, CheckpointBytes: d.cfg.CheckpointBytes, ReplayTime: d.cfg.ReplayTime,
	})
	parts := catchup.Config{Replica: g.replica, Log: g.log, Apply: g.apply, FreeSpace: d.left, TakeSpace: d.takeSpace,
		Received: g.countReceived}
	g.filler = catchup.NewFiller(parts)
	g.installer = &catchup.Installer{Config: parts, Filler: g.filler}
	g.verifier = &catchup.Verifier{Config: parts, Filler: g.filler}
	g.server = &catchup.Server{Config: parts, Verifier: g.verifier}
	return g
}

// stalled wakes all goroutines that wait for the store, so that they notice that the store is
// blocked on disk space.
func (g *Group) stalled() {
	g.apply.Wake()
	go g.log.Wake() // asynchronous, because the store's caller may hold the log's lock
}

// replay applies the journal to the store. It fails if the journal does not contain the position
// from which the last checkpoint needs it.
func (g *Group) replay() error {
	from, start, end := g.replica.JournalFrom(), g.disk.journal.Start(), g.disk.journal.End()
	if from != 0 && (from < start || from > end) {
		return fmt.Errorf("%w: the replica needs the journal from position %d, but the journal covers only %d to %d",
			store.ErrCorrupt, from, start, end)
	}
	return g.apply.Replay(g.disk.attach(g))
}

// startCatchUp starts the background goroutines that only a replica with peers needs.
func (g *Group) startCatchUp() {
	if !g.hasClock() {
		return
	}
	g.running.Go(func() { g.installer.Run(g.ctx) })
	g.startFiller()
}

// startFiller starts the background rebuild, unless it is running.
func (g *Group) startFiller() {
	if g.hasClock() && !g.replica.IsWitness() && !g.filling.Swap(true) {
		g.running.Go(func() { g.filler.Run(g.ctx) })
	}
}
