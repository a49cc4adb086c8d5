package health

import (
	"math"
	"slices"
	"strings"
)

// DiskFault is a condition of a node's data disk that makes it unfit for replicas. The node plugin
// detects it by writing and syncing a small file.
type DiskFault string

// The faults. The empty DiskFault is a healthy disk, or a plugin that does not probe its disk.
const (
	DiskReadOnly DiskFault = "ReadOnly" // writes fail with EROFS
	DiskFailing  DiskFault = "Failing"  // writes fail with another error than EROFS or ENOSPC
	DiskSlow     DiskFault = "Slow"     // a write and its fsync take seconds, or do not return
	// DiskUnmounted and DiskDuplicate apply only to the additional disks of a node.
	DiskUnmounted DiskFault = "Unmounted" // its directory is on one of the node's own file systems
	DiskDuplicate DiskFault = "Duplicate" // its directory is on the file system of another disk
)

// Describe completes the sentence "the disk is ...".
func (f DiskFault) Describe() string {
	switch f {
	case DiskReadOnly:
		return "read-only"
	case DiskSlow:
		return "very slow or hung"
	case DiskUnmounted:
		return "not mounted"
	case DiskDuplicate:
		return "the same file system as another disk"
	}
	return "failing"
}

// Failed reports whether the data on a disk with this fault cannot be used.
func (f DiskFault) Failed() bool { return f != "" && f != DiskSlow }

// WhyVolatile completes the sentence "the disk is ..." for Disk.Volatile.
const WhyVolatile = "in memory or in a container's root file system, which loses data at a restart (Helm value dataDir)"

// Disk is the report about one of the disks on which a node creates replicas.
type Disk struct {
	ID    string    `json:"id,omitempty"` // see DiskID
	Path  string    `json:"path"`
	Tags  []string  `json:"tags,omitempty"`
	Fault DiskFault `json:"fault,omitempty"`
	Free  int64     `json:"free"` // bytes still available to volumes
	// Volatile means that the disk loses its data at a restart, so it gets no new replicas.
	Volatile bool `json:"volatile,omitempty"`
	// Used is the bytes that all files on the disk occupy. Older plugins omit it.
	Used int64 `json:"used,omitempty"`
	// Growth is the change of Used in bytes per day, over at most the last day. It is 0 without an estimate.
	Growth int64 `json:"growth,omitempty"`
	// Capacity is the total size of the replicas that the disk accepts, or 0 if there is no limit.
	// Committed is the total size of those that it has.
	Capacity  int64 `json:"capacity,omitempty"`
	Committed int64 `json:"committed,omitempty"`
}

// DiskID returns the ID of the disk that holds a disk directory. The directory disk-3-0a1b2c3d is on
// the disk 0a1b2c3d. A name without such a suffix is in the node's data directory, whose ID is empty.
func DiskID(directory string) string {
	_, rest, _ := strings.Cut(directory, "-")
	_, id, _ := strings.Cut(rest, "-")
	return id
}

// HasTags reports whether the disk has all of the tags.
func (d Disk) HasTags(tags []string) bool {
	return !slices.ContainsFunc(tags, func(tag string) bool { return !slices.Contains(d.Tags, tag) })
}

// Overcommitted reports whether the disk's replicas exceed its Capacity, so that it gets no new volumes.
func (d Disk) Overcommitted() bool { return d.Capacity > 0 && d.Committed > d.Capacity }

// Uncommitted returns the size of the largest replica that the overcommit ratio still allows.
func (d Disk) Uncommitted() int64 {
	if d.Capacity == 0 {
		return math.MaxInt64
	}
	return max(d.Capacity-d.Committed, 0)
}

// AddSizes returns the sum of two sizes, or math.MaxInt64 if that overflows.
func AddSizes(a, b int64) int64 { return a + min(b, math.MaxInt64-a) }

// DataDisks returns Disks, or the data directory of a plugin that is too old to report them.
func (n *Node) DataDisks() []Disk {
	if len(n.Disks) == 0 {
		return []Disk{{Free: n.Free, Fault: n.Disk}}
	}
	return n.Disks
}

// DiskOf returns the disk that holds a disk directory, or the zero Disk if it is not reported.
func (n *Node) DiskOf(directory string) Disk {
	for _, d := range n.Disks {
		if d.ID == DiskID(directory) {
			return d
		}
	}
	return Disk{}
}
