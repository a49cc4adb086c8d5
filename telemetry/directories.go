package telemetry

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"
)

const (
	// BusiestDirectories is how many directories of a volume have metrics.
	BusiestDirectories = 20

	sketchSize = 64
	halfLife   = int64(time.Minute) // of a directory's weight
	placesSize = 1 << 14
)

// dirUnknown stands for the directory of a file that was not found yet, or has no name.
const dirUnknown = math.MaxUint64

// directories counts requests by directory, in fixed memory:
//
//  1. A request names a directory, or a file. places has the directory in which the kernel last found a file.
//     One that is not there, as after a restart of the sidecar, is searched for when somebody asks.
//  2. The sketch is Space-Saving (Metwally, Agrawal, El Abbadi): a new directory takes the counter with the
//     least weight, and inherits that weight. One with more than 1/sketchSize of the requests always stays.
type directories struct {
	mu      sync.Mutex
	places  *[placesSize]place // by inode number; a newer file takes an older one's
	stale   bool               // a place has become unknown or wrong since the last walk began
	halveAt int64
	last    int // the counter of the last request
	inodes  [sketchSize]uint64
	weights [sketchSize]uint64
	counts  *[sketchSize]directoryCounts
}

type place struct{ file, dir uint64 }

// directoryOps are the values of the label op. The first two have sizes.
var directoryOps = [...]string{"read", "write", "fsync", "other"}

type directoryCounts struct {
	inode     uint64
	recent    uint64 // its own part of the weight
	durations [len(directoryOps)]durations
	sizes     [2]sizes
}

// sizes counts requests of up to 4 KiB, 16 KiB, 64 KiB, 256 KiB, and larger ones.
type sizes struct {
	buckets [5]uint64
	sum     uint64
}

func (s *sizes) observe(bytes uint64) {
	s.buckets[min((bucketOf((bytes+4095)/4096)+1)/2, len(s.buckets)-1)]++
	s.sum += bytes
}

// Found tells in which directory a file has a name. For a directory, both are itself.
func (v *VolumeRecorder) Found(file, dir uint64) {
	if v != nil {
		v.directories.mu.Lock()
		v.directories.places[file%placesSize] = place{file, dir}
		v.directories.mu.Unlock()
	}
}

// Moved tells that some file has gone to another directory.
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

// busiest returns the counts of the busiest directories, in that order.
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
