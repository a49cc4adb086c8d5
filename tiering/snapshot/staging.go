package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// installedFile is a marker in the staging directory. It records the snapshot whose metadata is
// completely installed there, and the ID of the encryption key.
const installedFile = "installed"

// Staging returns the directory in which the new volume's store is built. An interrupted restore
// leaves the directory for the next attempt, but it is safe to remove.
func (p *Place) Staging() string { return filepath.Join(p.Disks, "restoring-"+p.Volume) }

func (p *Place) lockStaging() (io.Closer, error) {
	if err := p.FS.MkdirAll(p.Staging(), 0o700); err != nil {
		return nil, err
	}
	lock, err := p.FS.Lock(filepath.Join(p.Staging(), "lock"))
	if err != nil {
		return nil, fmt.Errorf("another restore of volume %s is in progress; wait for it to finish (%w)", p.Volume, err)
	}
	return lock, nil
}

// resumable reports whether the staging directory holds all metadata of a snapshot.
func (p *Place) resumable() bool {
	_, err := p.FS.Stat(filepath.Join(p.Staging(), installedFile))
	return !errors.Is(err, fs.ErrNotExist)
}

// stage durably restores the snapshot into the staging directory. If check is not nil, it is called
// with the metadata before any data is downloaded.
func (p *Place) stage(ctx context.Context, s *restore.Snapshot, check func(*store.Store) error) (err error) {
	to, err := p.openStaged(ctx, s)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	if err := meta.CheckNotReverting(to.Get); err != nil {
		return fmt.Errorf("snapshot %d was taken automatically while %w; fix: restore another one", s.Number, err)
	}
	if check != nil {
		if err := check(to); err != nil {
			return err
		}
	}
	save := func() error { return saveStaged(to) }
	if err := save(); err != nil || p.Origin != nil && !p.MustFit {
		return err
	}
	if err := to.Reclaimer.Reclaim(restoredIndex, true); err != nil { // frees what an earlier run wrote after its last checkpoint
		return err
	}
	if err := p.checkFreeForContent(s, to); err != nil {
		return err
	}
	if p.Origin != nil {
		return nil
	}
	err = s.Fill(ctx, to, p.Keys, save)
	if loss, ok := errors.AsType[*restore.DataLossError](err); ok && (p.AcceptDataLoss != nil || len(loss.Files) == 0) {
		err = p.completeWithout(ctx, s, to, loss)
	}
	if err != nil {
		return err
	}
	return save() // persists that the store is complete
}

func (p *Place) stagingConfig() store.Config {
	return store.Config{FS: p.FS, Dir: p.Staging(), Keys: p.Keys, Rand: p.Rand, Logger: p.Logger,
		CacheBytes: p.CacheBytes, FailWhenFull: true, Bulk: true}
}

// saveStaged makes the blocks of a staged store durable.
func saveStaged(s *store.Store) error {
	if _, err := s.Checkpoint(); err != nil {
		return err
	}
	return s.Reclaimer.Reclaim(restoredIndex, false)
}

// completeWithout discards the lost ranges and advances s to the store's new position.
func (p *Place) completeWithout(ctx context.Context, s *restore.Snapshot, to *store.Store, loss *restore.DataLossError,
) error {
	// The store is about to differ from the snapshot, so no later restore may resume from it.
	if err := p.remove(p.Staging(), installedFile); err != nil {
		return err
	}
	if err := p.salvage(ctx, to, loss); err != nil {
		return err
	}
	if progress, err := to.Filler.Progress(ctx); err != nil {
		return err
	} else if !to.Filler.Complete() {
		return fmt.Errorf("%d bytes are still absent after discarding the lost ranges", progress.AbsentBytes)
	}
	s.Advance(restoredIndex, to.Position())
	if len(loss.Files) > 0 {
		p.AcceptDataLoss(loss)
	}
	return nil
}

// openStaged opens the store left by an earlier restore of the same snapshot, or installs the
// metadata from scratch.
func (p *Place) openStaged(ctx context.Context, s *restore.Snapshot) (*store.Store, error) {
	if s.Volume() == pack.Volume(p.UID) { // a standby is being promoted
		return p.openFollowed(ctx, s)
	}
	dir := p.Staging()
	cfg := p.stagingConfig()
	what := fmt.Sprintf("%s@%d %+v %s\n", s.Volume(), s.Number, s.Position, p.Keys.ID())
	if p.read(filepath.Join(dir, installedFile)) != what {
		err := p.remove(dir, installedFile, "meta", "arena")
		if err == nil {
			err = p.checkFreeForMetadata(s)
		}
		if err == nil {
			_, err = s.Install(ctx, cfg, restoredIndex)
		}
		if err == nil {
			err = p.write(dir, installedFile, []byte(what))
		}
		if err != nil {
			return nil, err
		}
	}
	if err := p.checkFree(openBytes, "metadata"); err != nil {
		return nil, err
	}
	cfg.Checkpoint = s.Checkpoint(restoredIndex)
	return store.Open(cfg)
}

// openBytes is the free space required to open a store. Pebble panics if the disk is full at that
// point.
const openBytes = 1 << 20

func (p *Place) checkFreeForMetadata(s *restore.Snapshot) error {
	needs := int64(0)
	for _, page := range s.Pages {
		needs += 2 * int64(page.Length) // Pebble compresses less, and rewrites files when it compacts
	}
	return p.checkFreeWithJournal(needs, "metadata")
}

func (p *Place) checkFreeForContent(s *restore.Snapshot, to *store.Store) error {
	missing := s.Blocks*record.BlockSize - to.Counts().ResidentBytes
	return p.checkFreeWithJournal(missing+missing/64, "content") // the extra 1/64 is for the seals
}

// checkFreeWithJournal is like checkFree but also requires space for the journal, without which the
// volume would not mount.
func (p *Place) checkFreeWithJournal(needs int64, what string) error {
	return p.checkFree(needs+2*SegmentBytes, what)
}

func (p *Place) checkFree(needs int64, what string) error {
	if space, err := p.FS.GetDiskUsage(p.Disks); err == nil && space.AvailBytes < uint64(max(needs, 0)) {
		return noSpaceError(fmt.Sprintf("the snapshot's %s needs at least %d MiB, and %s has %d MiB free",
			what, needs>>20+1, p.Disks, space.AvailBytes>>20))
	}
	return nil
}

// noSpaceError is ENOSPC with a message for users.
type noSpaceError string

func (e noSpaceError) Error() string { return string(e) }
func (noSpaceError) Unwrap() error   { return syscall.ENOSPC }

// explainFull replaces the many errors that follow from a full disk with one.
func (p *Place) explainFull(err error) error {
	if _, explained := errors.AsType[noSpaceError](err); explained || !disk.IsNoSpace(err) {
		return err
	}
	return noSpaceError("no space left on the disk of " + p.Disks)
}

// read returns the contents of a small file, or "" on any error.
func (p *Place) read(path string) string {
	f, err := p.FS.Open(path)
	if err != nil {
		return ""
	}
	b, err := io.ReadAll(f)
	if errors.Join(err, f.Close()) != nil {
		return ""
	}
	return string(b)
}

// write creates a file and syncs it and its directory.
func (p *Place) write(dir, name string, content []byte) error {
	f, err := p.FS.Create(filepath.Join(dir, name), disk.Category)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Sync(), f.Close(), disk.SyncDir(p.FS, dir))
}

// remove durably removes the named entries of dir, in order.
func (p *Place) remove(dir string, names ...string) error {
	for _, name := range names {
		if err := errors.Join(p.FS.RemoveAll(filepath.Join(dir, name)), disk.SyncDir(p.FS, dir)); err != nil {
			return err
		}
	}
	return nil
}
