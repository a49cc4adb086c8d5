package host

import (
	"errors"
	"fmt"
	"hash/fnv"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ErrNoQuota means that the file system does not support project quotas, or that they are disabled.
var ErrNoQuota = errors.New("the file system has no project quotas (mount it with prjquota)")

// From linux/fs.h, linux/quota.h and linux/dqblk_xfs.h.
const (
	ioctlGetXattr = 0x801c581f // FS_IOC_FSGETXATTR
	ioctlSetXattr = 0x401c5820 // FS_IOC_FSSETXATTR
	projInherit   = 0x200      // FS_XFLAG_PROJINHERIT

	prjQuota     = 2
	qXSetLimit   = 0x5804 // Q_XSETQLIM
	qSetQuota    = 0x800008
	qifBLimits   = 1
	xfsVersion   = 1
	xfsProject   = 2      // FS_PROJ_QUOTA
	xfsBlockHard = 1 << 3 // FS_DQ_BHARD
	quotaBlock   = 1024   // QIF_DQBLKSIZE
	xfsBlock     = 512
)

type fsxattr struct {
	xflags, extsize, nextents, projid, cowextsize uint32
	pad                                           [8]byte
}

// ifDqblk is struct if_dqblk.
type ifDqblk struct {
	bhardlimit, bsoftlimit, curspace, ihardlimit, isoftlimit, curinodes, btime, itime uint64
	valid                                                                             uint32
	_                                                                                 uint32
}

// fsDiskQuota is struct fs_disk_quota.
type fsDiskQuota struct {
	version                                            int8
	flags                                              int8
	fieldmask                                          uint16
	id                                                 uint32
	blkHard, blkSoft, inoHard, inoSoft, bcount, icount uint64
	itimer, btimer                                     int32
	iwarns, bwarns                                     uint16
	itimerHi, btimerHi, rtbtimerHi                     int8
	pad2                                               int8
	rtbHard, rtbSoft, rtbcount                         uint64
	rtbtimer                                           int32
	rtbwarns                                           uint16
	pad3                                               int16
	pad4                                               [8]byte
}

// ProjectID derives a directory's quota project ID from its name. The ID is stable across restarts,
// and far above the range that administrators assign by hand.
func ProjectID(name string) uint32 {
	h := fnv.New32a()
	_, _ = h.Write([]byte(name))
	return 1<<30 | h.Sum32()&(1<<30-1)
}

// Limit sets a project quota on a directory and everything in it. If the file system has no project
// quotas, Limit returns ErrNoQuota and leaves the directory unchanged.
func Limit(d *Dir, project uint32, bytes int64) error {
	r, err := d.open(".", unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer r.Close()
	if err := setLimit(r, project, bytes); err != nil {
		return err
	}
	var x fsxattr
	if err := ioctl(r.fd(), ioctlGetXattr, unsafe.Pointer(&x)); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrNoQuota, d.path, err)
	}
	if x.projid == project && x.xflags&projInherit != 0 {
		return nil
	}
	x.projid, x.xflags = project, x.xflags|projInherit
	if err := ioctl(r.fd(), ioctlSetXattr, unsafe.Pointer(&x)); err != nil {
		return fmt.Errorf("set the quota project of %s: %w", d.path, err)
	}
	return nil
}

// setLimit tries the generic quota interface that ext4 uses, and then the XFS interface.
func setLimit(d *Dir, project uint32, bytes int64) error {
	generic := ifDqblk{bhardlimit: uint64((bytes + quotaBlock - 1) / quotaBlock), valid: qifBLimits}
	err := quotactl(d.fd(), qSetQuota<<8|prjQuota, project, unsafe.Pointer(&generic))
	if err == nil {
		return nil
	}
	xfs := fsDiskQuota{version: xfsVersion, flags: xfsProject, fieldmask: xfsBlockHard, id: project, blkHard: uint64((bytes + xfsBlock - 1) / xfsBlock)}
	if errX := quotactl(d.fd(), qXSetLimit<<8|prjQuota, project, unsafe.Pointer(&xfs)); errX != nil {
		return fmt.Errorf("%w: %s: %w; %w", ErrNoQuota, d.path, err, errX)
	}
	return nil
}

// quotactl is quotactl_fd(2) (Linux 5.14).
func quotactl(fd int, cmd uint32, id uint32, addr unsafe.Pointer) error {
	_, _, e := unix.Syscall6(unix.SYS_QUOTACTL_FD, uintptr(fd), uintptr(cmd), uintptr(id), uintptr(addr), 0, 0)
	if e != 0 {
		return e
	}
	return nil
}

func ioctl(fd int, request uint, arg unsafe.Pointer) error {
	_, _, e := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), uintptr(request), uintptr(arg))
	if e != 0 {
		return e
	}
	return nil
}
