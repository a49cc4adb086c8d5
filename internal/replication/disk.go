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
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/diskload"
	"github.com/remora-storage/remora/internal/failstop"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/internal/replication/recovery"
)

// Config configures a disk directory and the replica groups in it.
type Config struct {
	FS     disk.FS
	Rand   io.Reader
	Logger *slog.Logger
	// Memory lowers the limits of a group when the other groups of the process need memory. It may be nil.
	Memory *store.SharedMemory

	MaxDelay   time.Duration // until a record without a waiter is committed; 0 means 10 ms
	ApplyDelay time.Duration // batching delay before accepted records are applied; 0 means 20 ms

	MaxUnaccepted   int64  // unaccepted bytes per group above which Admit blocks; 0 means 16 MiB
	MaxUnapplied    int64  // unapplied bytes per group above which Admit blocks; 0 means 32 MiB
	CheckpointBytes int64  // journal growth between checkpoints; 0 means 32 MiB
	MemTableBytes   uint64 // size of the metadata store's memtable; 0 means 4 MiB
	// ReplayTime is about how long a restart may spend applying records. Slow records cause earlier
	// checkpoints, and make Admit block sooner. 0 means 1.2 s, or no limit if Manual is set.
	ReplayTime time.Duration
	// PlaceBytes is the size from which new content is written directly to the arena instead of
	// through the journal. 0 means 128 KiB, and a negative value disables direct placement.
	PlaceBytes int64
	// ReserveBytes is the disk space that operations that grow a volume may not use, in addition to
	// two journal segments and the space needed to apply pending records. 0 means 16 MiB.
	ReserveBytes int64
	// SealFileBytes is the amount of content from which a replica uses a seal file, if SetFormat allows
	// that. 0 means 1 GiB, up to which all seals fit in memory.
	SealFileBytes int64
	// MovePause is the delay between passes that move a replica's seals, each of which scans all its
	// blobs. 0 means 10 s.
	MovePause time.Duration
	// MinFiledBlocks is that of store.Config.
	MinFiledBlocks int
	// OnSync, if set, receives the duration of each commit's sync.
	OnSync func(time.Duration)
	// WriteAhead makes every commit write and sync the journal as an overlapped one does. It is for tests,
	// whose disks are too fast for commits to overlap.
	WriteAhead bool
	// Manual disables the background goroutines, so that a simulation can drive all work.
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
	c.SealFileBytes = cmp.Or(c.SealFileBytes, 1<<30)
	c.MovePause = cmp.Or(c.MovePause, 10*time.Second)
	if !c.Manual {
		c.ReplayTime = cmp.Or(c.ReplayTime, 1200*time.Millisecond)
	}
	return c
}

// Disk is an open disk directory. All replicas in the directory share its journal. Disk implements
// recordlog.Disk.
type Disk struct {
	cfg        Config
	dir        *diskdir.Dir
	fs         *failstop.FS
	journal    *journal.Journal
	space      space
	format     format
	nodeNeeds  atomic.Int64 // bytes that the node needs free; see KeepFree
	overShare  atomic.Bool  // see SetOverShare
	mu         sync.Mutex
	ended      *sync.Cond // signaled when a commit ends
	committing bool       // a commit is in progress
	wanted     bool       // another commit was requested during the current one
	groups     []*Group
	found      recovery.Histories           // journal contents of replicas that were not opened yet
	closed     map[recovery.Key]journal.LSN // first journal position that each closed replica needs
	taken      map[recovery.Key]bool        // replicas opened so far; their history cannot be read twice

	commitOwed atomic.Bool // frames were delivered since the last call of Commit
	syncSpeed  syncSpeed
	overlap    overlap
	load       *diskload.Disk // nil with Config.Manual
	prepare    chan struct{}  // wakes prepareSegments
	committed  chan struct{}  // wakes markWhenIdle
	lastCommit atomic.Uint64  // journal position up to which the latest commit has synced
	armed      atomic.Bool    // a background commit is scheduled
	kick       chan struct{}  // schedules a background commit
	now        chan struct{}  // starts the scheduled commit without delay
	done       chan struct{}
	wg         sync.WaitGroup
}

// OpenDisk opens and reads the journal of a disk directory. Closing the Disk also closes dir.
func OpenDisk(cfg Config, dir *diskdir.Dir) (*Disk, error) {
	d := &Disk{cfg: cfg.withDefaults(), dir: dir, found: recovery.Histories{},
		kick: make(chan struct{}, 1), now: make(chan struct{}, 1), done: make(chan struct{})}
	d.ended = sync.NewCond(&d.mu)
	d.fs = failstop.New(cfg.FS)
	if !cfg.Manual {
		d.load, d.prepare = diskload.New(), make(chan struct{}, 1)
		d.committed = make(chan struct{}, 1)
		d.overlap.next, d.overlap.starting = make(chan struct{}, 1), make(chan struct{}, 1)
	}
	var err error
	d.journal, err = journal.Open(journal.Options{FS: d.fs, Dir: dir.JournalDir(), DiskID: dir.DiskID(),
		SegmentBytes: dir.SegmentBytes(), Rand: cfg.Rand, Logger: cfg.Logger, Load: d.load,
		Arena: d.found.Arena(d.fs, dir.Path(), func() {})}, d.found.Visit)
	if err != nil {
		return nil, fmt.Errorf("open journal: %w", err)
	}
	if err := errors.Join(d.findClosed(), d.loadFormat()); err != nil {
		return nil, errors.Join(err, d.journal.Close())
	}
	if !d.cfg.Manual {
		d.wg.Go(d.background)
		d.wg.Go(d.prepareSegments)
		d.wg.Go(d.markWhenIdle)
		for range maxOverlapped {
			d.wg.Go(d.runOverlapped)
		}
	}
	return d, nil
}

func keyOf(info diskdir.ReplicaInfo) recovery.Key {
	return recovery.Key{Group: info.Group, Replica: info.Replica}
}

// findClosed reads from each replica's superblock the first journal position that the replica
// needs. It runs before any replica is opened.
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

// attach adds a group to the disk's commits, and returns the journal history of its replica.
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

// detach removes a group from the disk's commits. The journal is still retained from the position
// in the replica's superblock.
func (d *Disk) detach(g *Group) {
	g.memory.Close()
	d.overlap.groups.Lock()
	defer d.overlap.groups.Unlock()
	d.overlap.last.due = nil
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

// Forget declares that a closed replica will never be opened again, so that the journal retains
// nothing for it. It also marks the replica as retired for `remora check`. An error means only that
// writing this mark failed; the replica is forgotten regardless.
func (d *Disk) Forget(info diskdir.ReplicaInfo) error {
	err := d.dir.Retire(info.Replica)
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.found, keyOf(info))
	delete(d.closed, keyOf(info))
	return err
}

// Release frees the journal segments below a position, except those that an open or closed replica
// still needs.
func (d *Disk) Release(below journal.LSN) error {
	d.mu.Lock()
	for _, h := range d.found {
		below = h.Start(below)
	}
	for _, g := range d.groups {
		below = min(below, g.log.Retention.Kept())
		// Without a checkpoint, an idle group would pin the shared journal forever.
		if g.apply.SinceCheckpoint() > 2*d.cfg.CheckpointBytes {
			g.apply.RequestCheckpoint()
		}
	}
	for _, from := range d.closed {
		below = min(below, from)
	}
	d.mu.Unlock()
	return d.journal.Release(below)
}

// Close stops the background goroutine and closes the journal and the directory. All groups must
// already be closed.
func (d *Disk) Close() error {
	close(d.done)
	d.wg.Wait()
	return errors.Join(d.journal.Close(), d.dir.Close())
}
