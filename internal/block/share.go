package block

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// ErrNotMounted is returned by Share until the disk's file system is mounted.
var ErrNotMounted = errors.New("the disk's file system is not mounted yet")

// Share gives another target the same mounts as the block volume at from: the FUSE mount, a
// placeholder and the file system. A holder can then Adopt the volume at either path. After an
// error, the caller must remove the mounts at to and at BackingDir(to).
func Share(from, to string) error {
	if err := shareBacking(from, to); err != nil {
		return err
	}
	if err := mountPlaceholder(to); err != nil {
		return err
	}
	if err := bind(from, to); err != nil {
		return err
	}
	if !IsMounted(to) {
		return ErrNotMounted
	}
	return nil
}

// IsMounted reports whether a disk's file system is mounted at target.
func IsMounted(target string) bool {
	m, _ := mountOf(target) // nil after an error
	return m != nil
}

func shareBacking(from, to string) error {
	if err := os.Mkdir(BackingDir(to), 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	return bind(BackingDir(from), BackingDir(to))
}

func bind(from, to string) error {
	if err := unix.Mount(from, to, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("bind %s: %w", to, err)
	}
	return nil
}
