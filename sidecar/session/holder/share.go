package holder

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/block"
)

// Share bind-mounts the volume at another existing directory, and returns the number of its FUSE
// connection. The bind mount does not follow a later remount; call Share again to replace it. Remove
// it with Unshare.
func (m *Mount) Share(target string) (connection uint32, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.fd < 0 && !m.orphan:
		return 0, ErrClosed
	case m.opts.Block && !m.raw && !block.IsMounted(m.target):
		return 0, block.ErrNotMounted
	}
	if err := Unshare(target); err != nil {
		return 0, err
	}
	switch {
	case m.raw:
		err = block.ShareRaw(m.target, target)
	case m.opts.Block:
		err = block.Share(m.target, target)
	default:
		err = unix.Mount(m.target, target, "", unix.MS_BIND, "")
	}
	if err != nil {
		return 0, errors.Join(fmt.Errorf("share %s: %w", m.target, err), Unshare(target))
	}
	return m.connection, nil
}

// Unshare lazily unmounts whatever is at a target, without aborting its FUSE connection.
func Unshare(target string) error {
	if block.IsRaw(target) {
		return block.ClearRaw(target)
	}
	for _, path := range []string{target, block.BackingDir(target)} {
		for {
			if _, mounted, err := topmost(path); err != nil {
				return err
			} else if !mounted {
				break
			}
			if err := unix.Unmount(path, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil {
				return fmt.Errorf("unmount %s: %w", path, err)
			}
		}
	}
	return nil
}

// ConnectionAt returns the number of the FUSE connection of the volume at target, or 0 if no volume
// is mounted there.
func ConnectionAt(target string) (uint32, error) {
	m, err := newMount(target, MountOptions{})
	if err != nil {
		return 0, err
	}
	for _, path := range []string{block.BackingDir(m.target), m.target} {
		if entry, mounted, err := topmost(path); err != nil || mounted && entry.isRemora() {
			return entry.connection, err
		}
	}
	return 0, nil
}

// MoveTo makes target the mount's own path, and leaves the previous path like one that Share has
// mounted. If target does not show the current connection, MoveTo ends that connection, so that the
// next sidecar gets a new mount there. No sidecar may be attached.
func (m *Mount) MoveTo(target string) error {
	moved, err := newMount(target, m.opts)
	if err != nil {
		return err
	}
	there, err := ConnectionAt(target)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if there != m.connection && m.raw {
		return m.loseDevice()
	} else if there != m.connection {
		err = errors.Join(m.teardown(), Unshare(moved.target))
		m.target = moved.target
		return errors.Join(err, m.mount())
	}
	if m.target = moved.target; m.disk != nil {
		m.disk.Release()
		m.adoptDisk()
	}
	return nil
}
