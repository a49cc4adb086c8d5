package dev

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/remora-storage/remora/sidecar/session/holder"
)

// These are the timeouts for stopping a pod. drainLimit covers the sidecar's in-flight requests and
// its final checkpoint.
const (
	unmountLimit = 5 * time.Second
	// stallLimit bounds the time without progress while a block volume is flushed, which may
	// involve gigabytes.
	stallLimit = 30 * time.Second
	drainLimit = 10 * time.Second
)

// unmount unmounts the pod's volumes while the sidecar still serves them. It is the first phase of
// stopping.
func (i *instance) unmount() {
	i.unmountDisks()
	i.unmountFiles()
}

// unmountDisks flushes and unmounts the block volumes. The sidecar keeps running.
func (i *instance) unmountDisks() {
	i.mu.Lock()
	i.leaving = true
	i.mu.Unlock()
	i.unmountEach((*holder.Mount).Block)
}

// unmountFiles unmounts the file system volumes. The sidecar may then exit, which also takes its
// replicas of other pods' volumes offline.
func (i *instance) unmountFiles() {
	i.unmountEach(func(m *holder.Mount) bool { return !m.Block() })
	i.mu.Lock()
	i.left = true
	i.mu.Unlock()
}

func (i *instance) unmountEach(which func(*holder.Mount) bool) {
	var all sync.WaitGroup
	for _, m := range i.mounts {
		if which(m) {
			all.Go(func() { i.unmountOne(m) })
		}
	}
	all.Wait()
}

func (i *instance) unmountOne(m *holder.Mount) {
	var ctx context.Context
	var cancel func()
	if m.Block() {
		i.log.Info("flushing block volume before unmount", "mount", m.Target(), "stallLimit", stallLimit)
		ctx, cancel = m.UntilStalled(context.Background(), stallLimit)
	} else {
		ctx, cancel = context.WithTimeout(context.Background(), unmountLimit)
	}
	defer cancel()
	err := m.Unmount(ctx)
	switch {
	case err == nil:
		return
	case errors.Is(err, holder.ErrBusy):
		i.log.Warn("mount is still in use by other processes; detaching it",
			"mount", m.Target(), "pids", strings.Join(users(m.Target()), " "))
	default:
		i.log.Warn("sidecar did not respond during unmount; forcing the unmount", "mount", m.Target(), "err", err)
	}
	if err := m.Detach(); err != nil {
		i.log.Error("cannot detach the mount", "mount", m.Target(), "err", err)
	}
}

// end stops the sidecar and removes any remaining mounts. These are the second and third phases of
// stopping.
func (i *instance) end() error {
	i.setInstance(nil)
	i.stopLoop()
	i.looped.Wait()
	i.stopServer()
	i.served.Wait()
	close(i.ended)
	return i.closeMounts()
}

func (i *instance) closeMounts() error {
	var errs []error
	for _, m := range i.mounts {
		errs = append(errs, m.Close())
	}
	return errors.Join(errs...)
}

// users returns the PIDs of the processes that have a file or directory open under a mount. It only
// reads links in /proc, which sends no requests to the mount. It ignores memory maps, because
// reading those of a hung process would hang too.
func users(target string) []string {
	var pids []string
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range dirs {
		if uses(dir, target) {
			pids = append(pids, filepath.Base(dir))
		}
	}
	return pids
}

func uses(process, target string) bool {
	links := []string{filepath.Join(process, "cwd"), filepath.Join(process, "root")}
	fds := filepath.Join(process, "fd")
	if d, err := os.Open(fds); err == nil {
		names, _ := d.Readdirnames(-1)
		d.Close()
		for _, name := range names {
			links = append(links, filepath.Join(fds, name))
		}
	}
	for _, link := range links {
		to, err := os.Readlink(link)
		if err == nil && (to == target || strings.HasPrefix(to, target+"/")) {
			return true
		}
	}
	return false
}
