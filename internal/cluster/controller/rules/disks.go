package rules

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/health"
)

// MinFreeSpace is the free space that a new replica needs in addition to its data.
const MinFreeSpace = 256 << 20

// witnessLog is how much of the log a witness retains by default.
const witnessLog = 256 << 20

// content estimates the bytes that a member of a volume occupies.
func (s *State) content(o *v1alpha1.VolumeObject, as kind) int64 {
	if as == asWitness {
		return witnessLog
	} else if u := s.Usage(o); u.Bytes > 0 {
		return onDisk(o, int64(min(u.UsedBytes, uint64(o.Spec.Size))))
	}
	return onDisk(o, o.Spec.Size/100*usedPercent(o))
}

// reservation returns the bytes with which a member counts toward the overcommit ratio.
func reservation(o *v1alpha1.VolumeObject, as kind) int64 {
	if as == asWitness {
		return 0
	}
	return onDisk(o, o.Spec.Size)
}

// diskFault returns the fault that the node's plugin reports of its data directory, if any.
func (n Node) diskFault() health.DiskFault {
	if n.Report == nil {
		return ""
	}
	return n.Report.Disk
}

// faultUnder returns the fault of the disk that holds a member, or of its node's data directory.
func (s *State) faultUnder(m v1alpha1.Member) health.DiskFault {
	n := s.Nodes[m.Node]
	if n.Report == nil {
		return ""
	}
	return cmp.Or(n.Report.Disk, n.Report.DiskOf(m.Disk).Fault)
}

// onFailedDisk reports whether one of a node's additional disks has failed with a member on it.
func (s *State) onFailedDisk(m v1alpha1.Member) bool {
	return health.DiskID(m.Disk) != "" && s.Nodes[m.Node].diskFault() == "" && s.faultUnder(m).Failed()
}

// hasSlowDisk reports whether any disk of the node is slow. The replicas there may still be in sync.
func (n Node) hasSlowDisk() bool {
	return n.Report != nil && slices.ContainsFunc(n.Report.Disks, func(d health.Disk) bool { return d.Fault == health.DiskSlow })
}

// UsableDisks returns the healthy disks of a node that have the tags. The node must have a report.
func (n Node) UsableDisks(tags []string) (disks []health.Disk) {
	for _, d := range n.Report.DataDisks() {
		if d.Fault == "" && !d.Volatile && n.Report.Disk == "" && d.HasTags(tags) {
			disks = append(disks, d)
		}
	}
	return disks
}

// lacksDisk returns why a node has no disk for the replicas of a class, or "" if it has one.
func (n Node) lacksDisk(tags []string) string {
	tagged := slices.IndexFunc(n.Report.DataDisks(), func(d health.Disk) bool { return d.HasTags(tags) })
	switch {
	case len(n.UsableDisks(tags)) > 0:
		return ""
	case tagged < 0:
		return fmt.Sprintf("without a disk that has the tags %v", tags)
	case n.Report.DataDisks()[tagged].Volatile:
		return "with a disk that is " + health.WhyVolatile
	}
	return "with a disk that is " + cmp.Or(n.Report.Disk, n.Report.DataDisks()[tagged].Fault).Describe()
}

// lacksSpace returns why no disk of a suitable node has space for a new member, or "" if one has.
// The node's load also covers the replicas that were placed after its last report.
func (p *placer) lacksSpace(node string, o *v1alpha1.VolumeObject, as kind) string {
	n, size, why := p.Nodes[node], reservation(o, as), noSpace
	var capacity int64
	for _, d := range n.Report.Disks {
		capacity = health.AddSizes(capacity, d.Capacity)
	}
	for _, d := range n.UsableDisks(p.tagsFor(o, as)) {
		switch its := lacksSpaceOn(d, p.content(o, as), size); {
		case its == noSpace:
		case p.replacing && d.Overcommitted():
			return "" // the disk has no promise left to break, and the volume needs its redundancy
		case its != "" || size > 0 && capacity > 0 && size > capacity-p.load[node]:
			why = overcommitted
		default:
			return ""
		}
	}
	return why
}

const (
	noSpace       = "without enough free space"
	overcommitted = "at the limit of the overcommit ratio"
)

// lacksSpaceOn returns why a disk has no space for members with the given total content and
// reservation, or "" if it has.
func lacksSpaceOn(d health.Disk, content, reservation int64) string {
	switch {
	case d.Free < MinFreeSpace+content:
		return noSpace
	case d.Uncommitted() < reservation:
		return overcommitted
	}
	return ""
}

// CheckGrowth returns an error if a disk's overcommit ratio does not allow a volume to grow to size.
func (s *State) CheckGrowth(o *v1alpha1.VolumeObject, size int64) error {
	more := onDisk(o, size) - onDisk(o, o.Spec.Size)
	if node, path := s.exceededDisk(o, func(string) int64 { return more }); node != "" {
		return fmt.Errorf("size %s exceeds the overcommit ratio of the disk %s on node %s; fix: request less, or "+
			"ask an administrator to free that disk or to raise the Helm value overcommit", v1alpha1.FormatSize(size), path, node)
	}
	return nil
}

// exceededDisk returns a disk of a volume's replicas that cannot promise the additional bytes for its
// node, or "" if all can.
func (s *State) exceededDisk(o *v1alpha1.VolumeObject, more func(node string) int64) (node, path string) {
	for _, m := range o.Status.Members {
		r := s.Nodes[m.Node].Report
		if r == nil || m.Lost || m.Witness {
			continue
		}
		disk := r.DiskOf(m.Disk)
		if r.Unlisted != nil && health.DiskID(m.Disk) == "" {
			disk = *r.Unlisted
		}
		if disk.Uncommitted() < more(m.Node) {
			return m.Node, disk.Path
		}
	}
	return "", ""
}
