package block

import (
	"context"
	"os"

	"golang.org/x/sys/unix"
)

// WriteBack makes the kernel write back the dirty pages of the file system at target, which may be
// of any type. A helper process waits for that, so that the caller can always exit.
func WriteBack(ctx context.Context, target string) error {
	h, err := startHelper(job{Op: opWriteBack, Target: target})
	if err != nil {
		return err
	}
	select {
	case <-h.ended:
		return h.finish()
	case <-ctx.Done():
		h.kill()
		return ctx.Err()
	}
}

// writeBack syncs a file system through a mount of its own, which does not make target busy.
func writeBack(target string) error {
	tree, err := unix.OpenTree(unix.AT_FDCWD, target, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_SYMLINK_NOFOLLOW)
	if err != nil {
		return os.NewSyscallError("open_tree", err)
	}
	defer unix.Close(tree)
	root, err := unix.Openat(tree, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("openat", err)
	}
	defer unix.Close(root)
	return os.NewSyscallError("syncfs", unix.Syncfs(root))
}
