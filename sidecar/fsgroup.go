package sidecar

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"syscall"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/internal/fsgroup"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

// fsGroup is applied once per pod, before its containers start. A second walk would undo what the
// containers have done since: PostgreSQL, for example, removes the group's write permission from
// its data directory and does not start while that permission is set.

// fsGroupFile, in the replica's directory, holds the UID of the last pod whose fsGroup was applied.
const fsGroupFile = "fsgroup"

// pendingFSGroup returns the pod's rule, or the zero Rule if it has been applied already.
func (v *volume) pendingFSGroup() fsgroup.Rule {
	rule := fsgroup.Rule{GID: v.s.cfg.FSGroup, Policy: v.s.cfg.FSGroupPolicy}
	if rule == (fsgroup.Rule{}) || v.skipsFSGroup() || v.spec.Raw() {
		return fsgroup.Rule{}
	} else if v.hosted == nil { // a remote mount has no directory
		if v.groupApplied.Load() {
			return fsgroup.Rule{}
		}
		return rule
	}
	f, err := v.s.cfg.fs.Open(filepath.Join(v.hosted.Path(), fsGroupFile))
	if err != nil {
		return rule
	}
	defer f.Close()
	if uid, _ := io.ReadAll(f); string(uid) == v.s.cfg.PodUID+"\n" {
		return fsgroup.Rule{}
	}
	return rule
}

// pendingDiskFSGroup is pendingFSGroup for a block volume. A remote mount has no fsGroupFile, so a
// restarted sidecar checks whether its predecessor has mounted the disk, which includes the walk.
func (v *volume) pendingDiskFSGroup(ctx context.Context) (fsgroup.Rule, error) {
	rule := v.pendingFSGroup()
	if rule == (fsgroup.Rule{}) || v.hosted != nil || v.client.Unused() || v.foundUnmounted.Load() {
		return rule, nil
	}
	usage, err := v.client.DiskUsage(ctx, v.s.socket(v.s.cfg.Holder))
	if err != nil && !errors.As(err, new(*holder.RefusedError)) {
		return fsgroup.Rule{}, err
	} else if err != nil || usage != (block.Usage{}) {
		return fsgroup.Rule{}, nil
	}
	v.foundUnmounted.Store(true)
	return rule, nil
}

// markFSGroupApplied writes fsGroupFile. The file is not synced: after a power failure the pod
// starts over with its init containers, and the kubelet would repeat the walk as well.
func (v *volume) markFSGroupApplied() {
	if v.groupApplied.Store(true); v.pendingFSGroup() == (fsgroup.Rule{}) {
		return
	}
	f, err := v.s.cfg.fs.Create(filepath.Join(v.hosted.Path(), fsGroupFile), disk.Category)
	if err == nil {
		_, err = f.Write([]byte(v.s.cfg.PodUID + "\n"))
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		v.s.cfg.Logger.Warn("cannot record that fsGroup was applied; a remount will apply it again",
			"volume", v.binding.Name(), "err", err)
	}
}

// applyFSGroup applies the pod's fsGroup to a volume in mode filesystem. It runs only on a mount
// that has never been served, so the kernel has no cached attributes to invalidate.
func (v *volume) applyFSGroup(ctx context.Context) error {
	if v.spec.FSType != "" || v.client.State != holder.Fresh {
		return nil
	}
	complete, err := v.walkFSGroup(ctx, v.pendingFSGroup())
	if complete {
		v.markFSGroupApplied()
	}
	return err
}

// walkFSGroup applies a rule to all files, if the root directory shows that it must.
func (v *volume) walkFSGroup(ctx context.Context, rule fsgroup.Rule) (complete bool, _ error) {
	w := groupWalk{fs: v.fs, rule: rule}
	root, err := v.fs.Attr(meta.Root)
	if err != nil || w.rule == (fsgroup.Rule{}) {
		return false, err
	}
	if w.rule.NeedsWalk(root.GID, root.Mode) {
		log, start := v.s.cfg.Logger.With("volume", v.binding.Name(), "fsGroup", w.rule.GID), time.Now()
		log.Info("applying fsGroup", "policy", string(w.rule.Policy), "inodes", v.fs.Statfs().Files)
		if err = w.visit(ctx, root); err == nil && w.changed > 0 {
			err = v.fs.Sync(ctx, &cachefs.Caller{})
		}
		switch {
		case errors.Is(err, syscall.ENOSPC): // start the pod anyway, so that files can be deleted
			log.Warn("fsGroup was applied to some files only; free disk space and restart the pod", "err", err)
			return false, nil
		case err != nil:
			return false, fmt.Errorf("apply fsGroup %d: %w", w.rule.GID, err)
		}
		log.Info("fsGroup applied", "changed", w.changed, "duration", time.Since(start))
	}
	return true, nil
}

// groupWalk applies a rule to a tree, children before their directory. The log keeps its records in
// order, so after a crash the root matches only if everything else does.
type groupWalk struct {
	fs      *cachefs.FS
	rule    fsgroup.Rule
	changed int // number of changed inodes; each costs one record
}

// walkBatch is how many directory entries a groupWalk holds in memory per level.
const walkBatch = 256

func (w *groupWalk) visit(ctx context.Context, a cachefs.Attr) error {
	if a.Mode&syscall.S_IFMT == syscall.S_IFDIR {
		if err := w.visitChildren(ctx, a.Ino); err != nil {
			return err
		}
	}
	if w.rule.Matches(a.GID, a.Mode) {
		return nil
	}
	a, err := w.fs.Attr(a.Ino) // the inode may have been changed through another hard link
	if err != nil || w.rule.Matches(a.GID, a.Mode) {
		return err
	}
	if err := errors.Join(ctx.Err(), w.fs.Admit()); err != nil {
		return err
	}
	change := cachefs.SetAttr{GID: &w.rule.GID}
	if mode := fsgroup.Mode(a.Mode); mode != a.Mode {
		change.Mode = &mode
	}
	if _, err := w.fs.SetAttr(&cachefs.Caller{}, a.Ino, change); err != nil {
		return fmt.Errorf("inode %d: %w", a.Ino, err)
	}
	w.changed++
	return nil
}

func (w *groupWalk) visitChildren(ctx context.Context, dir meta.Ino) error {
	var batch []cachefs.Attr
	for cookie, more := uint64(0), true; more; {
		batch = batch[:0]
		err := w.fs.ReadDirAttr(dir, cookie, func(e meta.CookieEntry, a *cachefs.Attr) bool {
			if cookie = e.Cookie; a != nil { // "." and ".." have no attributes
				batch = append(batch, *a)
			}
			return len(batch) < walkBatch
		})
		if err = errors.Join(err, ctx.Err()); err != nil {
			return fmt.Errorf("list directory inode %d: %w", dir, err)
		}
		more = len(batch) == walkBatch
		for _, a := range batch {
			if err := w.visit(ctx, a); err != nil {
				return err
			}
		}
	}
	return nil
}
