package telemetry

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"
)

const (
	// BusiestDirectories is the number of directories per volume that get their own metrics.
	BusiestDirectories = 20

	sketchSize = 64
	halfLife   = int64(time.Minute) // half-life of a directory's weight
	placesSize = 1 << 14
)

// dirUnknown is the placeholder directory for a file that has not been located yet or is unlinked.
const dirUnknown = math.MaxUint64

// directories counts requests per directory in a fixed amount of memory:
//
//  1. A request refers to a directory or a file. places caches the directory in which the kernel
//     last looked up each file. A file that is not cached, for example after a sidecar restart, is
//     searched for when the statistics are read.
//  2. The counters form a Space-Saving sketch (Metwally, Agrawal, El Abbadi): a new directory takes
//     over the counter with the lowest weight and inherits that weight. A directory that gets more
//     than 1/sketchSize of the requests is never evicted.
type directories struct {
	mu sync.Mutex
	// places is indexed by inode number modulo its size. On a collision, the newer file wins.
	places *[placesSize]place
	// stale is set if an entry of places became unknown or wrong since the last tree walk began.
	stale   bool
	halveAt int64
	last    int // index of the most recently used counter
	inodes  [sketchSize]uint64
	weights [sketchSize]uint64
	counts  *[sketchSize]directoryCounts
}

type place struct{ file, dir uint64 }

// directoryOps lists the values of the metric label "op". Only the first two have size histograms.
var directoryOps = [...]string{"read", "write", "fsync", "other"}

type directoryCounts struct {
	inode     uint64
	recent    uint64 // the directory's weight, excluding inherited weight
	durations [len(directoryOps)]durations
	sizes     [2]sizes
}

// sizes is a histogram of request sizes with the upper bounds 4 KiB, 16 KiB, 64 KiB, 256 KiB and
// infinity.
type sizes struct {
	buckets [5]uint64
	sum     uint64
}

func (s *sizes) observe(bytes uint64) {
	s.buckets[min((bucketOf((bytes+4095)/4096)+1)/2, len(s.buckets)-1)]++
	s.sum += bytes
}

// Found records that a lookup found the inode file in the directory dir. For a directory, pass its
// own inode as both arguments.
func (v *VolumeRecorder) Found(file, dir uint64) {
	if v != nil {
		v.directories.mu.Lock()
		v.directories.places[file%placesSize] = place{file, dir}
		v.directories.mu.Unlock()
	}
}

// Moved records that a file was moved to another directory, so cached file locations may be stale.
func (v *VolumeRecorder) Moved() {
	if v != nil {
		v.directories.mu.Lock()
		v.directories.stale = true
		v.directories.mu.Unlock()
	}
}

func (d *directories) observe(rec *record) {
	op, dir, ofFile := 3, rec.inode, rec.inode != rootInode
	switch rec.op {
	case OpRead:
		op = 0
	case OpWrite:
		op = 1
	case OpFsync:
		op = 2
	case OpFsyncdir:
		op, ofFile = 2, false
	case OpLookup, OpCreate, OpMknod, OpMkdir, OpSymlink, OpLink, OpUnlink, OpRmdir, OpRename, OpTmpfile,
		OpReaddir, OpReaddirplus:
		ofFile = false
	case OpForget, OpStatfs, OpSyncfs, OpInterrupt, OpInit, OpDestroy, OpResend, OpOther:
		return
	}
	d.mu.Lock()
	if ofFile {
		p := &d.places[rec.inode%placesSize]
		if p.file != rec.inode {
			*p, d.stale = place{rec.inode, dirUnknown}, true
		}
		dir = p.dir
	}
	if rec.end >= d.halveAt {
		d.age(rec.end)
	}
	if d.inodes[d.last] != dir {
		d.last = d.counterOf(dir)
	}
	c := &d.counts[d.last]
	d.weights[d.last]++
	c.recent++
	c.durations[op].observe(rec.end - rec.start)
	if op < len(c.sizes) && rec.errno == 0 {
		c.sizes[op].observe(uint64(rec.length))
	}
	d.mu.Unlock()
}

func (d *directories) counterOf(dir uint64) int {
	i := slices.Index(d.inodes[:], dir)
	if i < 0 {
		i = slices.Index(d.weights[:], slices.Min(d.weights[:]))
		d.inodes[i], d.counts[i] = dir, directoryCounts{inode: dir}
	}
	return i
}

func (d *directories) age(now int64) {
	halvings := 1 + (now-d.halveAt)/halfLife
	for i, inode := range d.inodes {
		if inode != 0 {
			d.weights[i] >>= halvings
			d.counts[i].recent >>= halvings
		}
	}
	d.halveAt = now + halfLife
}

// busiest returns the counters of the busiest directories, busiest first.
func (d *directories) busiest() []directoryCounts {
	order := make([]int, 0, sketchSize)
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, inode := range d.inodes {
		if inode != 0 {
			order = append(order, i)
		}
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(d.counts[b].recent, d.counts[a].recent) })
	counts := make([]directoryCounts, min(len(order), BusiestDirectories))
	for i := range counts {
		counts[i] = d.counts[order[i]]
	}
	return counts
}
