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

	"github.com/remora-storage/remora/cluster/node/host"
)

// podMounts is ROOT/.mounts/pods/<uid>: where the mounts of a pod of privileged mode are. <uid>.lock beside it is locked as long as its container
// lives, so that others know what is left behind.
type podMounts struct {
	dir, uid string // ROOT/.mounts/pods
	path     string
	lock     *os.File

	stallLimit time.Duration // of the write-back before a block volume is detached
	log        *slog.Logger
}

const lockSuffix = ".lock"

// The folder of the pods' mounts, which pods have as a hostPath (webhook.MountsFolder). Where a container mounts a folder of its volume that is not there,
// kubelet makes it, with the permissions of the hostPath: everybody's, as an emptyDir's are. So the folder around it is root's alone.
const (
	mountsDir = ".mounts"
	podsDir   = "pods"
)

// seenByKubelet refuses a node whose kubelet has another folder at ROOT than the runtime. Before the kubelet starts any container of a pod it makes the
// folder of the pods' mounts there, because the pod has it as a hostPath. Where it is not here, it is in a container of the kubelet's own (Talos), and there it would
// also look for the mounts, by subPath: programs would write into that container, and lose everything with it.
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

// openFolder makes or opens a folder of ours, with these permissions: kubelet may have made it, with others.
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

// openPodMounts waits, if another container of this pod is just ending.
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

// take locks a file, which it makes; nil if somebody has it, or took it away meanwhile.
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

// make mounts the folders of the volumes, if they are not there from a container before.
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

// remove takes the directory away with everything mounted in it.
func (s *podMounts) remove() error {
	err := errors.Join(detachAbandoned(s.path, s.stallLimit, s.log), remove(s.path), remove(s.path+lockSuffix))
	s.lock.Close()
	return err
}

// sweep takes away what containers left behind that were killed, until ctx ends.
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
