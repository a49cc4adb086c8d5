// Package disks opens and tracks the disk directories that one process serves. A disk directory
// holds one journal and the replicas that share it. A file lock ensures that only one process has a
// directory open at a time.
package disks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/sidecar/internal/failure"
)

// Config configures a Set.
type Config struct {
	Root         string // directory that contains the tenant's disk directories
	Tenant       string // namespace that owns the disk directories
	SegmentBytes int64  // segment size of a new journal

	// Owns reports whether the named Volume belongs to this pod.
	Owns func(volume string) bool
	// Syncs records the duration of journal syncs. It may be nil. See NewSyncHistogram.
	Syncs *prometheus.HistogramVec
	// OnSync is called after each journal sync. It may be nil, and must not block.
	OnSync func()
	// Memory is shared by all replicas. It may be nil.
	Memory *store.SharedMemory

	FS     disk.FS
	Rand   io.Reader
	Logger *slog.Logger
}

// lockTimeout is how long a sidecar waits for an exiting predecessor to unlock a disk directory.
const lockTimeout = 5 * time.Second

// Set is the set of disk directories that this process has open.
type Set struct {
	cfg Config

	// opening is held while a directory is opened or closed, so that this process does not mistake
	// its own file lock for that of another process.
	opening   sync.Mutex
	mu        sync.Mutex
	open      []*Directory
	corrupt   map[string]error // errors of corrupt directories, which are not opened again
	keep      int64            // bytes that must stay free so that the node evicts no pods
	keepIn    map[string]int64 // overrides keep, by directory
	overShare map[string]bool
	format    diskdir.Format
}

// New returns a Set with no open directories.
func New(cfg Config) *Set { return &Set{cfg: cfg} }

func (d *Set) path(name string) string { return filepath.Join(d.cfg.Root, name) }

// Directory is an open disk directory.
type Directory struct {
	Name string            // base name, such as disk-0
	Dir  *diskdir.Dir      // superblock and replica directories
	Disk *replication.Disk // journal and commit loop
}

// Lookup returns the named directory, or nil if this process does not have it open.
func (d *Set) Lookup(name string) *Directory {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, o := range d.open {
		if o.Name == name {
			return o
		}
	}
	return nil
}

// List returns the open directories.
func (d *Set) List() []*Directory {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.open)
}

// Commit makes durable everything that was delivered to the replicas in the open directories.
func (d *Set) Commit() {
	for _, o := range d.List() {
		if o.Disk != nil {
			o.Disk.Commit()
		}
	}
}

// first returns an open directory, or nil if there is none.
func (d *Set) first() *Directory {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.open) == 0 {
		return nil
	}
	return d.open[0]
}

// Corruption returns the error that showed the named directory to be corrupt, or nil.
func (d *Set) Corruption(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.corrupt[name]
}

// recordCorruption remembers err if it reports corruption, because reading the journal again would
// fail in the same way. It returns err.
func (d *Set) recordCorruption(name string, err error) error {
	if err = disk.MarkBadSector(d.cfg.FS, d.path(name), err); failure.Corrupt(err) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.corrupt == nil {
			d.corrupt = map[string]error{}
		}
		d.corrupt[name] = err
	}
	return err
}

// Open opens an existing disk directory, or returns the directory if it is already open.
func (d *Set) Open(ctx context.Context, name string) (*Directory, error) {
	if o := d.Lookup(name); o != nil {
		return o, nil
	}
	if _, err := d.cfg.FS.Stat(filepath.Join(d.path(name), "superblock")); err != nil {
		return nil, fmt.Errorf("cannot find disk directory %s on this node: %w", d.path(name), err)
	}
	return d.openWait(ctx, name)
}

// OpenAssigned opens or creates the disk directory that the node plugin has chosen for a new
// replica, or returns the directory if it is already open.
func (d *Set) OpenAssigned(ctx context.Context, name string) (*Directory, error) {
	if o := d.Lookup(name); o != nil {
		return o, nil
	}
	return d.openWait(ctx, name)
}

// TryOpen opens or creates the named disk directory without waiting for its lock. It returns
// diskdir.ErrInUse if another process has the directory open.
func (d *Set) TryOpen(name string) error {
	_, err := d.tryOpen(name)
	return err
}

// ForNewReplica returns a disk directory for a new replica in dev mode. It prefers a directory that
// is already open, then an unlocked directory without replicas of other pods, and otherwise creates
// one.
func (d *Set) ForNewReplica(ctx context.Context) (*Directory, error) {
	d.opening.Lock()
	defer d.opening.Unlock()
	if o := d.first(); o != nil {
		return o, nil
	}
	for n := 0; ; n++ {
		name := fmt.Sprintf("disk-%d", n)
		if d.Corruption(name) != nil {
			continue
		}
		o, err := d.openOnce(name)
		if errors.Is(err, diskdir.ErrInUse) || failure.Corrupt(d.recordCorruption(name, err)) {
			continue
		}
		if err != nil {
			return nil, err
		}
		infos, err := o.Dir.Replicas()
		if err != nil {
			return nil, errors.Join(err, o.Dir.Close())
		}
		mine := true
		for _, info := range infos {
			mine = mine && d.cfg.Owns(info.Volume)
		}
		if mine {
			if o, err = d.start(o); failure.Corrupt(d.recordCorruption(name, err)) {
				continue
			}
			return o, err
		}
		if err := o.Dir.Close(); err != nil {
			return nil, err
		}
	}
}

func (d *Set) openOnce(name string) (*Directory, error) {
	dir, err := diskdir.Open(d.cfg.FS, d.path(name), d.cfg.Tenant, d.cfg.SegmentBytes, d.cfg.Rand)
	if err != nil {
		return nil, err
	}
	return &Directory{Name: name, Dir: dir}, nil
}

// openWait opens a directory, waiting up to lockTimeout for another process to unlock it.
func (d *Set) openWait(ctx context.Context, name string) (*Directory, error) {
	deadline := time.Now().Add(lockTimeout)
	for first := true; ; first = false {
		o, err := d.tryOpen(name)
		if err == nil {
			return o, nil
		}
		if !errors.Is(err, diskdir.ErrInUse) || time.Now().After(deadline) {
			return nil, err
		}
		if first {
			d.cfg.Logger.Info("waiting for another process to unlock the disk directory", "disk", name, "limit", lockTimeout, "err", err)
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func (d *Set) tryOpen(name string) (*Directory, error) {
	d.opening.Lock()
	defer d.opening.Unlock()
	if o := d.Lookup(name); o != nil {
		return o, nil
	}
	if err := d.Corruption(name); err != nil {
		return nil, err
	}
	o, err := d.openOnce(name)
	if err == nil {
		o, err = d.start(o)
	}
	return o, d.recordCorruption(name, err)
}

// start reads the directory's journal and adds the directory to the Set.
func (d *Set) start(o *Directory) (*Directory, error) {
	err := o.Dir.CheckJournal()
	if err != nil {
		return nil, errors.Join(err, o.Dir.Close())
	}
	cfg := replication.Config{FS: d.cfg.FS, Rand: d.cfg.Rand, Logger: d.cfg.Logger, OnSync: d.syncObserver(o.Name),
		Memory: d.cfg.Memory}
	o.Disk, err = replication.OpenDisk(cfg, o.Dir)
	if err != nil {
		return nil, errors.Join(err, o.Dir.Close())
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.applySpaceLimits(o)
	o.Disk.SetFormat(d.format)
	d.open = append(d.open, o)
	return o, nil
}

// KeepFree sets how many bytes of the node's disk all directories must leave free.
func (d *Set) KeepFree(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.keep = bytes
	d.applySpaceLimits(d.open...)
}

// LimitSpace overrides KeepFree for some directories, and marks those whose tenant has used up its
// share of the disk. The maps are keyed by directory name, and must not be modified later.
func (d *Set) LimitSpace(keepFree map[string]int64, overShare map[string]bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.keepIn, d.overShare = keepFree, overShare
	d.applySpaceLimits(d.open...)
}

// SetFormat sets the format of all directories; see replication.Disk.SetFormat.
func (d *Set) SetFormat(f diskdir.Format) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.format = f
	for _, o := range d.open {
		o.Disk.SetFormat(f)
	}
}

// applySpaceLimits must be called with mu held.
func (d *Set) applySpaceLimits(dirs ...*Directory) {
	for _, o := range dirs {
		bytes, set := d.keepIn[o.Name]
		if !set {
			bytes = d.keep
		}
		o.Disk.KeepFree(bytes)
		o.Disk.SetOverShare(d.overShare[o.Name])
	}
}

// Close closes all directories. Their replicas must already be closed.
func (d *Set) Close() error {
	var errs []error
	for _, o := range d.open {
		errs = append(errs, o.Disk.Close())
	}
	return errors.Join(errs...)
}

// Release closes one directory. Its replicas must already be closed.
func (d *Set) Release(o *Directory) error {
	d.opening.Lock()
	defer d.opening.Unlock()
	d.mu.Lock()
	d.open = slices.DeleteFunc(d.open, func(other *Directory) bool { return other == o })
	d.mu.Unlock()
	return o.Disk.Close()
}

// ForgetCorruption clears the recorded corruption of each directory for which gone returns true,
// because a new directory may reuse the name.
func (d *Set) ForgetCorruption(gone func(name string) bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.corrupt, func(name string, _ error) bool { return gone(name) })
}
