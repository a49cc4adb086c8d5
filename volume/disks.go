package volume

import (
	"slices"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// A replica changes disks within its node as it changes nodes: a new replica is rebuilt beside the old
// one, and then takes its vote. The node's keeper serves both. A pod's sidecar can serve only one, so
// Acquire cancels the change.

// ChangeDisk starts to replace the replica on a node with one in another disk directory of that node.
func ChangeDisk(v *v1alpha1.Volume, node string) { leave(v, node, false) }

// DiskChange returns the members of a node that is changing disks. next is nil until the new replica
// has joined. Both are nil if the node is not changing disks.
func DiskChange(v *v1alpha1.Volume, node string) (old, next *v1alpha1.Member) {
	for i := range v.Members {
		if m := &v.Members[i]; m.Node != node || m.Lost {
			continue
		} else if old == nil {
			old = m
		} else {
			next = m
		}
	}
	switch {
	case next != nil && next.Disk != old.Disk:
		return old, next
	case next == nil && old != nil && old.Role == v1alpha1.RoleLeaving && !old.Witness && v.Witness != node && slices.Contains(v.Nodes, node):
		return old, nil
	}
	return nil, nil
}

// FinishingDiskChange reports whether the new replica of a change of disks may already vote. The
// change can then no longer be canceled without the risk of losing quorum.
func FinishingDiskChange(v *v1alpha1.Volume, node string) bool {
	_, next := DiskChange(v, node)
	return next != nil && (next.Filled || next.Votes())
}

// KeepDisk cancels a change of disks, unless the new replica is a voter.
func KeepDisk(v *v1alpha1.Volume, node string) {
	if old, next := DiskChange(v, node); old != nil && (next == nil || !next.Votes()) {
		leave(v, node, false)
		cancelLeave(v, node)
	}
}
