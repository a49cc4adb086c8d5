// Package datadisk tracks the disks on which a node stores replicas: whether each is mounted and
// healthy, how full it is, and which tenants have used up their share of it.
//
// The data directory (--root) holds the node's own state, and is always a Disk. It gets new replicas
// only if no disks are listed, or if it is one of them. The name of a disk directory contains the ID
// of its disk (health.DiskID), so a missing disk is never mistaken for an empty one.
package datadisk

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/cluster/node/ledger"
	"github.com/remora-storage/remora/volume/health"
)

// Config configures a Set.
type Config struct {
	Root  string
	Disks []Spec
	// Overcommit limits the total size of the replicas on a disk to this multiple of the space that
	// they can use. Zero means no limit.
	Overcommit float64
	// Volatile reports whether a path loses its data at a restart. It may be nil.
	Volatile func(path string) bool
	// TenantPercent is how much of each disk one tenant may fill. Zero means all of it.
	TenantPercent int
	// KubeletDir is a directory on the kubelet's file system.
	KubeletDir string
	// Measure returns the space of the file system at a path.
	Measure func(path string) (Space, error)
	// Changed is called when a disk's fault changes, or a tenant crosses its share. It must not block.
	Changed func()
	Logger  *slog.Logger

	devices func() (deviceOf func(path string) string, _ error) // nil means mountedDevices
}

// Space is the size of a file system, in bytes.
type Space struct {
	Total, Free int64
	Keep        int64 // what volumes must leave free
}

// Set is the disks of one node. It is safe for concurrent use.
type Set struct {
	cfg   Config
	disks []*Disk // the first is the data directory
}

// Disk is one file system of a Set.
type Disk struct {
	Spec
	ID       string
	listed   bool // it gets new replicas
	volatile bool // see health.Disk; another disk than the data directory counts as not mounted instead
	probe    diskProbe

	mu    sync.Mutex
	mount health.DiskFault
	space Space           // as of the last probe
	other int64           // bytes of the files that are not in disk directories; see followOtherFiles
	full  map[string]bool // the tenants that have used up their share
	past  growth
}

// New returns a Set. It accesses no disk but the data directory.
func New(cfg Config) *Set {
	root := &Disk{Path: cfg.Root, listed: len(cfg.Disks) == 0}
	root.volatile = cfg.Volatile != nil && cfg.Volatile(cfg.Root)
	s := &Set{cfg: cfg, disks: []*Disk{root}}
	for _, spec := range cfg.Disks {
		if spec.Path == cfg.Root {
			root.Spec, root.listed = spec, true
		} else {
			s.disks = append(s.disks, &Disk{Spec: spec, ID: idOf(spec.Path), listed: true})
		}
	}
	for _, d := range s.disks {
		d.probe.write = d.writeProbe
	}
	s.checkMounts()
	return s
}

// KeepFree returns the bytes that volumes must leave free on the disk. ok is false if the node's
// default applies.
func (d *Disk) KeepFree() (bytes int64, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.space.Keep, d.ID != ""
}

// stateDir holds the files that probe a disk. It is not a valid namespace name.
const stateDir = ".node"

func (d *Disk) writeProbe() error {
	if err := os.Mkdir(filepath.Join(d.Path, stateDir), 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	return ledger.WriteFile(filepath.Join(d.Path, stateDir, "disk-probe"), "")
}

// Run probes each disk and measures its tenants until ctx is canceled.
func (s *Set) Run(ctx context.Context) {
	var loops sync.WaitGroup
	for _, d := range s.disks {
		loops.Go(func() { s.probeDisk(ctx, d) })
		if s.cfg.Overcommit > 0 {
			loops.Go(func() { s.followOtherFiles(ctx, d) })
		}
		if s.cfg.TenantPercent > 0 && s.cfg.TenantPercent < 100 {
			loops.Go(func() { s.followTenants(ctx, d) })
		}
	}
	loops.Wait()
}

func (s *Set) probeDisk(ctx context.Context, d *Disk) {
	var reported health.DiskFault
	for ok := true; ok; ok = backoff.Sleep(ctx, probeInterval) {
		s.checkMounts()
		var err error
		if d.mountFault() == "" {
			err = d.probe.run()
			s.measure(d)
		}
		fault := d.Fault()
		if fault == reported {
			continue
		}
		if reported = fault; fault == "" {
			s.cfg.Logger.Info("disk is usable again", "path", d.Path)
		} else {
			s.cfg.Logger.Error("disk is not usable", "path", d.Path, "fault", fault.Describe(), "err", err)
		}
		s.cfg.Changed()
	}
}

// measure returns the current space of a disk, which is zero if the disk is unavailable.
func (s *Set) measure(d *Disk) Space {
	space, err := s.cfg.Measure(d.Path)
	if err == nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.space = space
	}
	return space
}

func (d *Disk) mountFault() health.DiskFault {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mount
}

// Fault returns what is wrong with the disk, without accessing it.
func (d *Disk) Fault() health.DiskFault {
	if fault := d.mountFault(); fault != "" {
		return fault
	}
	return d.probe.fault()
}

// Failed reports whether the disk's replicas must be rebuilt on another disk. That never holds for
// the data directory, because the whole node fails with it.
func (d *Disk) Failed() bool { return d.ID != "" && d.Fault().Failed() }

// All returns the disks, beginning with the data directory.
func (s *Set) All() []*Disk { return s.disks }

// These errors mean that the disk of a directory cannot be accessed.
var (
	ErrNotListed = errors.New("its disk is not one of the node plugin's --disk flags")
	ErrFailed    = errors.New("its disk is not usable")
)

// Of returns the disk that holds a disk directory. It may return ErrNotListed or ErrFailed.
func (s *Set) Of(directory string) (*Disk, error) {
	i := slices.IndexFunc(s.disks, func(d *Disk) bool { return d.ID == health.DiskID(directory) })
	switch {
	case i < 0:
		return nil, fmt.Errorf("disk directory %s: %w", directory, ErrNotListed)
	case s.disks[i].Failed():
		return nil, fmt.Errorf("disk directory %s: %w: %s is %s", directory, ErrFailed, s.disks[i].Path, s.disks[i].Fault().Describe())
	}
	return s.disks[i], nil
}

// Load is the replicas on a disk.
type Load struct {
	Replicas int
	Bytes    int64 // their total size
	Local    int64 // the part of Bytes that has engine local
}

// Report describes the disks that get new replicas. loads is keyed by disk ID.
func (s *Set) Report(loads map[string]Load) (all []health.Disk) {
	for _, d := range s.disks {
		if d.listed {
			all = append(all, s.report(d, loads[d.ID]))
		}
	}
	return all
}

// Unlisted describes the data directory if it gets no new replicas, and is nil otherwise.
func (s *Set) Unlisted(loads map[string]Load) *health.Disk {
	if root := s.disks[0]; !root.listed {
		return new(s.report(root, loads[root.ID]))
	}
	return nil
}

func (s *Set) report(d *Disk, load Load) health.Disk {
	r := health.Disk{ID: d.ID, Path: d.Path, Tags: d.Tags, Fault: d.Fault(), Volatile: d.volatile, Committed: load.Bytes}
	if r.Fault == "" || d.ID == "" {
		space := s.measure(d)
		r.Free, r.Used = max(space.Free-space.Keep, 0), space.Total-space.Free
		r.Capacity = s.capacity(d, space, load)
		if space.Total > 0 {
			d.mu.Lock()
			r.Growth = d.past.observe(time.Now(), r.Used)
			d.mu.Unlock()
		}
	}
	return r
}
