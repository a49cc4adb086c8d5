package check

import (
	"slices"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/meta"
)

// These constants hold the advice for each class of finding. No advice deletes data that can still
// be read. e2e/checkadvice_test.go follows each piece of advice, and docs/backup/verify-and-repair.md#check-a-disk has the details.
const (
	// noAdvice is used for a finding that is not corruption, or whose own text includes the fix.
	noAdvice = ""

	adviceRedundant = "One of two redundant copies is corrupt. Start the volume: Remora rewrites it."

	adviceHeaderCopy = "No action is needed: the copy is replaced when its journal segment is reused."

	adviceBlocks = "Copy the disk directory first (cp -a --sparse=always). If the volume has other replicas, start it " +
		"and run `remora verify VOLUME --scrub` (in a cluster: `kubectl remora verify`), which repairs the blocks. " +
		"If this is the only replica, all other blocks are still readable: start the volume, find the files with " +
		"`find MOUNT -inum INODE`, and replace only those from a snapshot or backup."

	adviceSnapshot = "The volume is not affected. Start it and take a new snapshot. Remora drops the corrupt one, " +
		"unless it can get the missing blocks elsewhere."

	adviceReplica = "Copy the disk directory first (cp -a --sparse=always). If the volume has other replicas, start it " +
		"and repeat `remora verify VOLUME --scrub` (in a cluster: `kubectl remora verify`) until it succeeds: Remora " +
		"repairs or replaces this replica. A replaced replica stays on the disk, unused, and keeps its findings. If " +
		"this is the only replica, keep it, and restore a snapshot into a new volume (docs/backup/restore-and-clone.md)."

	adviceBug = "The checksums are valid, so this is probably a bug in Remora and not a disk fault. Copy the disk " +
		"directory (cp -a --sparse=always), and report the output of `remora check -o json` and `remora dump`."
)

// adviceFor returns the advice for a finding in a structure.
func adviceFor(what string) string {
	switch what {
	case "lock", "key", "file system":
		return noAdvice
	case "snapshot":
		return adviceSnapshot
	case "inode", "directory", "chunk", "counters", "residency", "seals", "digest":
		return adviceBug
	default:
		return adviceReplica
	}
}

// adviceForSuperblock returns the advice for a superblock of which neither copy can be used.
func adviceForSuperblock(s *diskdir.Super) string {
	if s.Copies[0].IsOtherVersion() || s.Copies[1].IsOtherVersion() {
		return noAdvice
	}
	return adviceReplica
}

// adviceForBlocks returns the advice for corrupt blocks. The inode of a block volume's finding is its
// whole disk, so it does not lead to the affected files.
func (r *replicaCheck) adviceForBlocks() string {
	if _, isBlock, _ := r.store.Get(meta.XattrKey(meta.Root, meta.XattrDisk)); isBlock {
		return adviceReplica
	}
	return adviceBlocks
}

// Advice returns the distinct advice of all findings, in their order.
func (r *Report) Advice() []string {
	var all []string
	for _, f := range r.Findings {
		if f.Advice != "" && !slices.Contains(all, f.Advice) {
			all = append(all, f.Advice)
		}
	}
	return all
}
