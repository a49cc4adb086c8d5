package replication

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/disk/failstop"
	"github.com/remora-storage/remora/sidecar/replication/journal"
	"github.com/remora-storage/remora/sidecar/replication/recovery"
)

// Config of a disk directory and its groups.
type Config struct {
	FS     disk.FS
	Rand   io.Reader
	Logger *slog.Logger

	MaxDelay   time.Duration // after which a record is committed although nobody waits; 0 means 10 ms
	ApplyDelay time.Duration // that an accepted record may wait for others to be applied with; 0 means 20 ms

	MaxUnaccepted   int64  // bytes of one group beyond which Admit waits; 0 means 16 MiB
	MaxUnapplied    int64  // bytes of one group beyond which Admit waits; 0 means 32 MiB
	CheckpointBytes int64  // of journal between checkpoints; 0 means 32 MiB
	MemTableBytes   uint64 // of metadata that is in memory only; 0 means 4 MiB
	// PlaceBytes of new content are written once, into the arena, and not into the journal; 0 means 128 KiB,
	// less than 0 that nothing is.
	PlaceBytes int64
	// ReserveBytes of the disk stay free of what makes volumes larger, beside two segments and what is being
	// applied; 0 means 16 MiB.
	ReserveBytes int64
	// OnSync is told how long the sync of each commit took; it may be nil.
	OnSync func(time.Duration)
	// Manual is for simulations: nothing happens in the background.
	Manual bool
}

func (c Config) withDefaults() Config {
	c.MaxDelay = cmp.Or(c.MaxDelay, 10*time.Millisecond)
	c.ApplyDelay = cmp.Or(c.ApplyDelay, 20*time.Millisecond)
	c.MaxUnaccepted = cmp.Or(c.MaxUnaccepted, 16<<20)
	c.MaxUnapplied = cmp.Or(c.MaxUnapplied, 32<<20)
	c.CheckpointBytes = cmp.Or(c.CheckpointBytes, 32<<20)
	c.PlaceBytes = cmp.Or(c.PlaceBytes, 128<<10)
	c.ReserveBytes = cmp.Or(c.ReserveBytes, 16<<20)
	return c
}

// Disk is an open disk directory: one journal for all groups with a replica in it. It implements
// recordlog.Disk.
type Disk struct {
	cfg        Config
	dir        *diskdir.Dir
	fs         *failstop.FS
	journal    *journal.Journal
	space      space
	nodeNeeds  atomic.Int64 // see KeepFree
	mu         sync.Mutex
	ended      *sync.Cond // a commit has ended
	committing bool       // somebody is in the journal's sync
	wanted     bool       // there is something that the sync under way may not have
	groups     []*Group
	found      recovery.Histories           // what the journal had, until the groups have taken it
	closed     map[recovery.Key]journal.LSN // from where on replicas that are not open need it
	taken      map[recovery.Key]bool        // replicas that were opened: the journal is read once

	commitOwed atomic.Bool   // something was delivered since Commit
	slow       atomic.Bool   // the last sync was not done at once
	armed      atomic.Bool   // the background will commit soon
	kick       chan struct{} // it shall
	now        chan struct{} // much was appended
	done       chan struct{}
	wg         sync.WaitGroup
}

// OpenDisk opens the journal of a directory and reads it. Closing the Disk closes the directory.
func OpenDisk(cfg Config, dir *diskdir.Dir) (*Disk, error) {
	d := &Disk{cfg: cfg.withDefaults(), dir: dir, found: recovery.Histories{},
		kick: make(chan struct{}, 1), now: make(chan struct{}, 1), done: make(chan struct{})}
	d.ended = sync.NewCond(&d.mu)
	d.fs = failstop.New(cfg.FS)
	var err error
	d.journal, err = journal.Open(journal.Options{FS: d.fs, Dir: dir.JournalDir(), DiskID: dir.DiskID(),
		SegmentBytes: dir.SegmentBytes(), Rand: cfg.Rand, Logger: cfg.Logger,
		Arena: d.found.Arena(d.fs, dir.Path(), func() {})}, d.found.Visit)
	if err != nil {
		return nil, fmt.Errorf("open journal: %w", err)
	}
	if err := d.findClosed(); err != nil {
		return nil, errors.Join(err, d.journal.Close())
	}
	if !d.cfg.Manual {
		d.wg.Go(d.background)
	}
	return d, nil
}

func keyOf(info diskdir.ReplicaInfo) recovery.Key {
	return recovery.Key{Group: info.Group, Replica: info.Replica}
}

// findClosed learns what the directory's replicas need of the journal, before any of them is open.
func (d *Disk) findClosed() error {
	d.closed, d.taken = map[recovery.Key]journal.LSN{}, map[recovery.Key]bool{}
	infos, err := d.dir.Replicas()
	if err != nil {
		return err
	}
	for _, info := range infos {
		r, err := d.dir.OpenReplica(info.Replica)
		if err != nil {
			return err
		}
		if from := r.JournalFrom(); from != 0 {
			d.closed[keyOf(info)] = journal.LSN(from)
		}
		if err := r.Close(); err != nil {
			return err
		}
	}
	return nil
}

func (d *Disk) wasTaken(key recovery.Key) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.taken[key]
}

// attach hands over what the journal has of a group's replica, and counts the group among those that are
// committed for.
func (d *Disk) attach(g *Group) *recovery.History {
	d.mu.Lock()
	defer d.mu.Unlock()
	h := d.found.Of(g.key)
	kept := h.Start(d.journal.End())
	if from, ok := d.closed[g.key]; ok {
		kept = min(kept, from)
	}
	g.log.Retention.Keep(kept)
	delete(d.found, g.key)
	delete(d.closed, g.key)
	d.taken[g.key] = true
	d.groups = append(slices.Clone(d.groups), g)
	return h
}

// detach ends that. The journal keeps what the replica's superblock names.
func (d *Disk) detach(g *Group) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for d.committing {
		d.ended.Wait()
	}
	d.groups = slices.DeleteFunc(slices.Clone(d.groups), func(other *Group) bool { return other == g })
	if from := g.replica.JournalFrom(); from != 0 {
		d.closed[g.key] = from
	}
}

// Forget says that a replica in the directory that is not open will never be opened again: the journal keeps
// nothing for it. It does so also with an error, which is of the mark that tells a check why.
func (d *Disk) Forget(info diskdir.ReplicaInfo) error {
	err := d.dir.Retire(info.Replica)
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.found, keyOf(info))
	delete(d.closed, keyOf(info))
	return err
}

// Release gives back the journal's segments below a position that no group needs. What it has of a replica
// that is not open is kept.
func (d *Disk) Release(below journal.LSN) error {
	d.mu.Lock()
	for _, h := range d.found {
		below = h.Start(below)
	}
	for _, g := range d.groups {
		below = min(below, g.log.Retention.Kept())
		if g.apply.SinceCheckpoint() > 2*d.cfg.CheckpointBytes { // it is idle, and would keep the others' journal for ever
			g.apply.RequestCheckpoint()
		}
	}
	for _, from := range d.closed {
		below = min(below, from)
	}
	d.mu.Unlock()
	return d.journal.Release(below)
}

// Close stops the background and closes journal and directory. The groups must be closed before.
func (d *Disk) Close() error {
	close(d.done)
	d.wg.Wait()
	return errors.Join(d.journal.Close(), d.dir.Close())
}
