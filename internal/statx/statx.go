// Package statx serves FUSE_STATX with the code of FUSE_GETATTR. The kernel sends it only for a caller that wants a
// file's birth time.
package statx

import (
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// timestamp is the underlying type of the file system's times.
type timestamp = struct {
	Sec  int64
	Nsec uint32
}

// Serve fills in the reply to a STATX. getAttr serves a GETATTR, and also returns the birth time, which is zero if
// there is none.
func Serve[T ~timestamp](in *fuse.StatxIn, out *fuse.StatxOut, getAttr func(*fuse.GetAttrIn, *fuse.AttrOut) (T, fuse.Status)) fuse.Status {
	var a fuse.AttrOut
	born, status := getAttr(&fuse.GetAttrIn{InHeader: in.InHeader, Flags_: in.GetattrFlags, Fh_: in.Fh}, &a)
	birth := timestamp(born)
	*out = fuse.StatxOut{AttrValid: a.AttrValid, AttrValidNsec: a.AttrValidNsec,
		Mask: unix.STATX_BASIC_STATS, Blksize: a.Blksize, Nlink: a.Nlink, Uid: a.Uid, Gid: a.Gid, Mode: uint16(a.Mode),
		Ino: a.Ino, Size: a.Size, Blocks: a.Blocks, RdevMajor: unix.Major(uint64(a.Rdev)), RdevMinor: unix.Minor(uint64(a.Rdev)),
		Atime: fuse.SxTime{Sec: a.Atime, Nsec: a.Atimensec}, Mtime: fuse.SxTime{Sec: a.Mtime, Nsec: a.Mtimensec},
		Ctime: fuse.SxTime{Sec: a.Ctime, Nsec: a.Ctimensec}, Btime: fuse.SxTime{Sec: uint64(birth.Sec), Nsec: birth.Nsec}}
	if birth != (timestamp{}) {
		out.Mask |= unix.STATX_BTIME
	}
	return status
}
