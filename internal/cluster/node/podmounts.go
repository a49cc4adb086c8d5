package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/cluster/node/host"
)

// podMounts manages ROOT/.mounts/pods/<uid>, which holds the mounts of a pod in privileged mode.
// The pod's sidecar container keeps the adjacent file <uid>.lock locked while it runs, so that
// other pods can recognize leftover mounts.
type podMounts struct {
	dir, uid string // ROOT/.mounts/pods
	path     string
	lock     *os.File

	// stallLimit is how long the write-back of a block volume may stall before the volume is
	// detached.
	stallLimit time.Duration
	log        *slog.Logger
}

const lockSuffix = ".lock"

// Pods mount ROOT/.mounts/pods as a hostPath (webhook.MountsFolder). If a container mounts a
// subdirectory of its volume that does not exist, the kubelet creates it with the permissions of
// the hostPath. Those are world-writable, like an emptyDir's, so the parent directory is accessible
// only to root.
const (
	mountsDir = ".mounts"
	podsDir   = "pods"
)

// checkKubeletSharesRoot fails if the kubelet sees a different directory at ROOT than the container
// runtime does. The kubelet creates the hostPath .mounts/pods before it starts any container of the
// pod. If that directory is missing here, the kubelet runs in its own container (as on Talos), and
// would also resolve the volumes' subPaths there. Applications would then write into the kubelet's
// container, and lose their data with it.
func checkKubeletSharesRoot(root string) error {
	top, err := host.Root(root)
	if err != nil {
		return fmt.Errorf("open the data directory (--root; check that its hostPath is mounted there): %w", err)
	}
	defer top.Close()
	mounts, err := top.Open(mountsDir + "/" + podsDir)
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("the kubelet cannot see the data directory (/var/lib/remora, unless the webhook has "+
			"another --root) because it runs in its own container, where application writes would be lost; "+
			"fix: share the directory with the kubelet (Talos: machine.kubelet.extraMounts, with the options "+
			"bind, rshared, rw), or use node mode: %w", err)
	}
	if err != nil {
		return err
	}
	return mounts.Close()
}

// ensureDirMode opens or creates a directory and sets its permissions, because the kubelet may have
// created it with different ones.
func ensureDirMode(in *host.Dir, name string, mode uint32) (*host.Dir, error) {
	d, err := in.Ensure(name, mode, 0, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.Chmod(fmt.Sprintf("/proc/self/fd/%d", d.Fd()), mode); err != nil {
		d.Close()
		return nil, fmt.Errorf("set the permissions of %s: %w", d.Path(), err)
	}
	return d, nil
}

// openPodMounts locks and creates the pod's mount directory. It waits while a previous container of
// the pod still holds the lock.
func openPodMounts(ctx context.Context, root, uid string) (*podMounts, error) {
	top, err := host.Root(root)
	if err != nil {
		return nil, fmt.Errorf("open the data directory (--root; check that its hostPath is mounted there): %w", err)
	}
	defer top.Close()
	around, err := ensureDirMode(top, mountsDir, 0o700)
	if err != nil {
		return nil, err
	}
	defer around.Close()
	mounts, err := ensureDirMode(around, podsDir, 0o777)
	if err != nil {
		return nil, err
	}
	defer mounts.Close()
	s := &podMounts{dir: mounts.Path(), uid: uid}
	s.path = filepath.Join(s.dir, uid)
	for s.lock == nil {
		if s.lock, err = tryLock(s.path + lockSuffix); err != nil {
			return nil, err
		}
		if s.lock != nil {
			break
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(minBackoff):
		}
	}
	made, err := mounts.Ensure(uid, 0o755, 0, 0)
	if err != nil {
		return nil, err
	}
	return s, made.Close()
}

// tryLock creates and locks a file. It returns nil if another process holds the lock or has just
// removed the file.
func tryLock(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			err = nil
		}
		return nil, err
	}
	here, err := f.Stat()
	now, gone := os.Lstat(path)
	if err == nil && gone == nil && os.SameFile(here, now) {
		return f, nil
	}
	f.Close()
	return nil, err
}

// mountDirs mounts the tmpfs that holds the volumes' mount points, unless a previous container has
// already done so.
func (s *podMounts) mountDirs(volumes []string) error {
	found, err := host.MountsBelow(s.path)
	if err != nil {
		return err
	}
	for _, m := range found {
		if m.Path == s.path && m.Type == "tmpfs" {
			return nil
		}
	}
	dst, err := host.Root(s.path)
	if err != nil {
		return err
	}
	defer dst.Close()
	return host.MountsDir(dst, volumes)
}

// remove unmounts everything in the directory, and deletes the directory and its lock file.
func (s *podMounts) remove() error {
	err := errors.Join(detachAbandoned(s.path, s.stallLimit, s.log), remove(s.path), remove(s.path+lockSuffix))
	s.lock.Close()
	return err
}

// sweep periodically removes the mounts that killed containers left behind, until ctx is canceled.
func (s *podMounts) sweep(ctx context.Context) {
	tick := time.NewTicker(sweepEvery)
	defer tick.Stop()
	for {
		if err := s.sweepOnce(); err != nil {
			s.log.Error("cannot clean up the mounts of exited sidecars", "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (s *podMounts) sweepOnce() error {
	locks, err := filepath.Glob(filepath.Join(s.dir, "*"+lockSuffix))
	if err != nil {
		return err
	}
	var errs []error
	for _, path := range locks {
		uid := strings.TrimSuffix(filepath.Base(path), lockSuffix)
		if uid == s.uid || !podUID.MatchString(uid) {
			continue
		}
		lock, err := tryLock(path)
		if err != nil || lock == nil {
			errs = append(errs, err)
			continue
		}
		left := podMounts{dir: s.dir, uid: uid, path: filepath.Join(s.dir, uid), lock: lock,
			stallLimit: s.stallLimit, log: s.log}
		if err := left.remove(); err != nil {
			errs = append(errs, err)
			continue
		}
		s.log.Warn("removed the leftover mounts of a pod whose sidecar exited", "uid", uid)
	}
	return errors.Join(errs...)
}
