// Package fsgroup defines what a pod's securityContext.fsGroup does to the files of a volume.
//
// The kubelet cannot apply fsGroup to a Remora volume, because nothing serves the mount until the
// sidecar starts. The sidecar (mode filesystem), the block helper (mode block) and the node plugin
// (engine local) therefore walk the volume themselves, with the kubelet's rules:
//
//  1. Every inode gets the group. Its owner does not change.
//  2. Everything but a symlink becomes readable and writable by owner and group. Directories also
//     become searchable and set-group-ID. No permission is removed, and no symlink is followed.
//  3. The root directory changes last, so a root that matches means that a walk has finished.
package fsgroup

import (
	"fmt"
	"syscall"
)

// Policy determines when fsGroup is applied to all files of a volume.
type Policy string

// fsGroup change policies.
const (
	// OnGroupMismatch applies to pods that were injected without a policy: the volume is walked if
	// its root has another group. Group 0 means that the pod has no fsGroup.
	OnGroupMismatch Policy = ""
	// OnRootMismatch walks the volume if its root lacks the group or a permission bit.
	OnRootMismatch Policy = "OnRootMismatch"
	// Always walks the volume for every pod.
	Always Policy = "Always"
)

// ParsePolicy validates the name of a policy.
func ParsePolicy(s string) (Policy, error) {
	switch p := Policy(s); p {
	case OnGroupMismatch, OnRootMismatch, Always:
		return p, nil
	}
	return "", fmt.Errorf("unknown fsGroupChangePolicy %q; allowed: %s, %s", s, Always, OnRootMismatch)
}

// Rule is a pod's fsGroup and fsGroupChangePolicy. The zero Rule changes nothing.
type Rule struct {
	GID    uint32 `json:"gid"`
	Policy Policy `json:"policy"`
}

// NeedsWalk reports whether a volume must be walked, given the group and st_mode of its root.
func (r Rule) NeedsWalk(gid, mode uint32) bool {
	switch r.Policy {
	case Always:
		return true
	case OnRootMismatch:
		return !r.Matches(gid, mode)
	}
	return r.GID != 0 && gid != r.GID
}

// Matches reports whether an inode with this group and st_mode needs no change.
func (r Rule) Matches(gid, mode uint32) bool { return gid == r.GID && mode == Mode(mode) }

// Mode returns the st_mode that an inode must have, given its current one.
func Mode(mode uint32) uint32 {
	switch mode & syscall.S_IFMT {
	case syscall.S_IFLNK:
		return mode
	case syscall.S_IFDIR:
		return mode | syscall.S_ISGID | 0o770
	}
	return mode | 0o660
}
