package block

import (
	"context"
	"os"

	"golang.org/x/sys/unix"
)

const opUsage Op = "usage"

// Usage is what statfs(2) reports for the file system on a disk.
type Usage struct {
	Bytes      uint64 `json:"bytes"` // used plus available, which is what df divides by
	UsedBytes  uint64 `json:"usedBytes"`
	Inodes     uint64 `json:"inodes"`
	UsedInodes uint64 `json:"usedInodes"`
}

// Usage measures the file system, or returns the zero Usage if it is not mounted. It is serialized
// with other operations, so that it cannot make an unmount fail as busy. A frozen file system stays
// frozen.
func (d *Disk) Usage(ctx context.Context) (Usage, error) {
	var usage Usage
	err := d.inTurn(ctx, func() error {
		h, err := d.start(Request{Op: opUsage})
		if err != nil {
			return err
		}
		err = d.finish(h)
		usage = h.usage
		return err
	})
	if err != nil {
		return Usage{}, err // the helper may still be running
	}
	return usage, nil
}

// measure runs in a helper because statfs on XFS waits for I/O on some kernels.
func measure(target string) (usage Usage, err error) {
	err = ifMounted(target, func(root *os.File) error {
		var st unix.Statfs_t
		if err := unix.Fstatfs(int(root.Fd()), &st); err != nil {
			return os.NewSyscallError("statfs", err)
		}
		used := (st.Blocks - st.Bfree) * uint64(st.Bsize)
		usage = Usage{Bytes: used + st.Bavail*uint64(st.Bsize), UsedBytes: used,
			Inodes: st.Files, UsedInodes: st.Files - st.Ffree}
		return nil
	})
	return usage, err
}
