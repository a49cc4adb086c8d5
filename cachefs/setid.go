package cachefs

import (
	"bytes"
	"encoding/binary"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
)

// Before a caller that may not keep set-ID bits changes a file's data, the kernel sends a SETATTR
// without attributes: an announcement. chown(-1, -1) sends the same request, and needs no
// permission. An announcement therefore clears nothing itself. It applies to the file's next change,
// if that is a change of data.
//
// An announcement is the ctime that it gave the file. To survive a restart, it is also saved like a
// response, under a request ID that the kernel does not reach.
const (
	announcementID   = 1 << 62 // combined with the inode number
	maxAnnouncements = 64
)

// setIDRule says what a write does with the set-ID bits of its file.
type setIDRule int

const (
	keepSetID setIDRule = iota
	clearSetID
	setIDByCaller // see FS.losesSetID
)

func hasSetID(in *meta.Inode) bool {
	return in.Mode&syscall.S_IFMT == syscall.S_IFREG && in.Mode&(syscall.S_ISUID|syscall.S_ISGID) != 0
}

func encodeAnnouncement(ctime meta.Time) []byte {
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(nil, uint64(ctime.Sec)), ctime.Nsec)
}

// commitAnnouncement commits a change that only sets the ctime of a file with set-ID bits.
func (c *change) commitAnnouncement(ino meta.Ino) error {
	fs := c.fs
	if _, ok := fs.announcements[ino]; !ok && len(fs.announcements) >= maxAnnouncements {
		for other := range fs.announcements {
			delete(fs.announcements, other)
			fs.delivered.add(announcementID | uint64(other))
			break
		}
	}
	c.rec.Unique = announcementID | uint64(ino) // executing a re-sent request again is harmless
	saved := encodeAnnouncement(c.now)
	fs.announcements[ino] = saved
	return c.commit(saved)
}

// announced reports whether the last change of a file was an announcement. fs.changeMu must be held.
func (fs *FS) announced(ino meta.Ino, in *meta.Inode) bool {
	if !hasSetID(in) {
		return false
	}
	saved, ok := fs.announcements[ino]
	if !ok {
		saved, _ = fs.FirstAnswer(announcementID | uint64(ino))
	}
	return bytes.Equal(saved, encodeAnnouncement(in.Ctime))
}

// losesSetID reports whether the caller's change of a file's data clears the set-ID bits. It is used
// for operations whose requests have no flag for that. fs.changeMu must be held.
func (fs *FS) losesSetID(caller *Caller, ino meta.Ino, in *meta.Inode) bool {
	return caller.UID != 0 && caller.UID != Unknown || fs.announced(ino, in)
}

// killSuidGid clears set-ID bits as the kernel does for local file systems. Directories are exempt.
// A set-group-ID bit without group execute permission is kept if the caller is in the file's group
// or has CAP_FSETID (capable).
//
// Only the caller's primary group is known here. For a write or truncate, the kernel requests the
// change only if the caller is not capable. For a chown it always does, and root and Unknown
// callers are then assumed to be capable. The groups of an Unknown caller are not known at all: if
// the kernel requests the change although there is no set-user-ID bit to clear, the caller cannot
// be in the file's group.
func (c *change) killSuidGid(in *meta.Inode, capable bool) {
	if in.Mode&syscall.S_IFMT == syscall.S_IFDIR {
		return
	}
	before := in.Mode
	in.Mode &^= syscall.S_ISUID
	member := c.caller.GID == in.GID || c.caller.GID == Unknown && before&syscall.S_ISUID != 0
	if in.Mode&syscall.S_IXGRP != 0 || !member && !capable {
		in.Mode &^= syscall.S_ISGID
	}
	c.caller.Demoted = c.caller.Demoted || in.Mode != before
}
