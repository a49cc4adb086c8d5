package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/authority"
)

// A restore that has begun leaves a durable record until its volume exists, so that no pod starts
// on an empty volume of that name:
//
//   - `remora restore` writes the marker DIR/restores/<namespace>/<volume>.resume, which holds the
//     command that resumes it. The marker is not on a node, so it survives `fail-node`.
//   - A sidecar that restores for the annotation from sets RestoredFrom in the Pending Volume.
//
// Earlier releases left only the staging directory, so that counts as a marker, too.

// ErrRestoreUnfinished means that a pod cannot start because the restore of a volume has not ended.
var ErrRestoreUnfinished = errors.New("its restore is not finished")

func (l layout) restoreMarker(namespace, volume string) string {
	return filepath.Join(string(l), "restores", namespace, volume+".resume")
}

// staged lists the staging directories of a volume on all nodes. disk is "" for those of
// `remora restore`, and "disk-*" for those of sidecars.
func (l layout) staged(namespace, disk, volume string) []string {
	found, _ := fs.Glob(os.DirFS(string(l)), filepath.Join("nodes", "*", namespace, disk, "restoring-"+volume))
	for i := range found {
		found[i] = filepath.Join(string(l), found[i])
	}
	return found
}

// Restore is a running `remora restore`. Close releases its lock, and keeps its marker.
type Restore struct {
	io.Closer
	marker string
}

// BeginRestore records durably that the volume is being restored. resume is the command line that
// continues the restore.
func (h Home) BeginRestore(resume string) (*Restore, error) {
	r, err := h.layout.lockRestore(h.Namespace, h.Name)
	if err != nil {
		return nil, err
	}
	err = writeFile(r.marker, []byte(resume))
	for dir := r.marker; err == nil && dir != string(h.layout); {
		dir = filepath.Dir(dir)
		err = disk.SyncDir(disk.OS, dir)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("record the restore: %w", err), r.Close())
	}
	return r, nil
}

// Finish removes the marker.
func (r *Restore) Finish() error { return os.RemoveAll(r.marker) }

func (l layout) lockRestore(namespace, volume string) (*Restore, error) {
	marker := l.restoreMarker(namespace, volume)
	if err := mkdir(filepath.Dir(marker), 0o700); err != nil {
		return nil, err
	}
	lock, err := tryLock(strings.TrimSuffix(marker, ".resume") + ".lock")
	if errors.Is(err, unix.EWOULDBLOCK) {
		err = fmt.Errorf("another remora restore to %s is running; wait for it, or stop it", title(namespace, volume))
	}
	return &Restore{lock, marker}, err
}

func tryLock(path string) (io.Closer, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// AbortRestore discards the unfinished restore of the volume with the given title. It never removes
// a key, or a volume that has content.
func AbortRestore(ctx context.Context, dir, volumeTitle string) error {
	l := layout(dir)
	namespace, name := split(volumeTitle)
	objects := authority.Files{Dir: l.volumes(namespace)}
	o, err := objects.Get(ctx, name)
	if err != nil && !errors.Is(err, authority.ErrNotFound) {
		return err
	}
	remove := append(l.staged(namespace, "", name), l.staged(namespace, "disk-*", name)...)
	switch {
	case o.Phase != v1alpha1.VolumePending:
		return fmt.Errorf("volume %s exists and has no unfinished restore; nothing was changed", volumeTitle)
	case o.RestoredFrom == "" && len(remove) == 0 && !fileExists(l.restoreMarker(namespace, name)):
		return fmt.Errorf("%s has no unfinished restore to %s; check --to and --dir", dir, volumeTitle)
	// A sidecar is restoring the volume, or will do so when it restarts.
	case o.UID != "":
		stopped, err := tryLock(l.lock())
		if err != nil {
			return fmt.Errorf("stop remora dev on %s first, because a pod may be restoring %s: %w", dir, volumeTitle, err)
		}
		defer stopped.Close()
		if o, err = objects.Get(ctx, name); err != nil || o.Phase != v1alpha1.VolumePending {
			return errors.Join(fmt.Errorf("volume %s has just changed; run the command again", volumeTitle), err)
		}
		remove = append(remove, filepath.Join(objects.Dir, name+".json"))
	}
	r, err := l.lockRestore(namespace, name)
	if err != nil {
		return err
	}
	defer r.Close()
	for _, path := range remove {
		if err := os.RemoveAll(path); err != nil {
			return err
		}
	}
	return r.Finish()
}

// AbortCommand returns the command line that calls AbortRestore.
func AbortCommand(dir, volumeTitle string) string {
	return CommandLine("remora", "restore", "--abort", "--to", volumeTitle, "--dir", dir)
}

var plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// CommandLine quotes words for a POSIX shell.
func CommandLine(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		if quoted[i] = word; !plainWord.MatchString(word) {
			quoted[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(quoted, " ")
}

// checkRestores refuses a pod that would start on an empty volume in place of a restored one.
func (l layout) checkRestores(ctx context.Context, p *podSpec) error {
	for _, v := range p.spec.Volumes {
		name := p.object(v.Name)
		o, err := authority.Files{Dir: l.volumes(p.namespace)}.Get(ctx, name)
		if err != nil && !errors.Is(err, authority.ErrNotFound) || o.Phase != v1alpha1.VolumePending {
			// The sidecar reports an unreadable Volume object and does not start.
			continue
		}
		var resume string
		switch command, err := os.ReadFile(l.restoreMarker(p.namespace, name)); {
		case err == nil:
			resume = fmt.Sprintf("wait for it if it is running, or resume it with `%s`", command)
		case !errors.Is(err, fs.ErrNotExist):
			return err
		case len(l.staged(p.namespace, "", name)) > 0:
			resume = "resume it by running the same remora restore command again"
		case o.RestoredFrom != "" && v.Bucket.From == "":
			resume = fmt.Sprintf("resume it by setting the annotation %s.remora.dev/from: %q again",
				v.Name, o.RestoredFrom)
		default:
			continue
		}
		volumeTitle := title(p.namespace, name)
		return fmt.Errorf("pod %s: volume %s: %w; %s; to discard it and start with an empty volume, run `%s`",
			p.title, volumeTitle, ErrRestoreUnfinished, resume, AbortCommand(string(l), volumeTitle))
	}
	return nil
}
