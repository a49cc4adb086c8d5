package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/tiering/restore"
)

// installedFile, in the staging directory, says of which snapshot the store there has all metadata, and under
// which key.
const installedFile = "installed"

// Staging is the directory where the store of the new volume grows. A restore that breaks off leaves it to
// the next one; anybody may remove it.
func (p *Place) Staging() string { return filepath.Join(p.Disks, "restoring-"+p.Volume) }

func (p *Place) lockStaging() (io.Closer, error) {
	if err := p.FS.MkdirAll(p.Staging(), 0o700); err != nil {
		return nil, err
	}
	lock, err := p.FS.Lock(filepath.Join(p.Staging(), "lock"))
	if err != nil {
		return nil, fmt.Errorf("another restore makes %s just now: wait until it has ended (%w)", p.Volume, err)
	}
	return lock, nil
}

// stage brings the store in the staging directory to the snapshot, durably.
func (p *Place) stage(ctx context.Context, s *restore.Snapshot) (err error) {
	to, err := p.openStaged(ctx, s)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	save := func() error {
		if _, err := to.Checkpoint(); err != nil {
			return err
		}
		return to.Reclaim(founded, false)
	}
	if err := save(); err != nil || p.Origin != nil {
		return err
	}
	lacks := s.Blocks*record.BlockSize - to.Counts().ResidentBytes
	if err := p.checkRoom(lacks+lacks/64, "content", ", or with --lazy"); err != nil { // with its seals
		return err
	}
	if err := s.Fill(ctx, to, p.Keys, save); err != nil {
		return err
	}
	return save() // that it is complete
}

// openStaged opens what an earlier restore of the same snapshot has left, or begins anew.
func (p *Place) openStaged(ctx context.Context, s *restore.Snapshot) (*store.Store, error) {
	dir := p.Staging()
	cfg := store.Config{FS: p.FS, Dir: dir, Keys: p.Keys, Rand: p.Rand, Logger: p.Logger}
	what := fmt.Sprintf("%s@%d %+v %s\n", s.Volume(), s.Number, s.Position, p.Keys.ID())
	if p.read(filepath.Join(dir, installedFile)) != what {
		needs := int64(0)
		for _, page := range s.Pages {
			needs += 2 * int64(page.Length) // Pebble compresses less, and writes files anew
		}
		err := p.remove(dir, installedFile, "meta", "arena")
		if err == nil {
			err = p.checkRoom(needs, "metadata", "")
		}
		if err == nil {
			_, err = s.Install(ctx, cfg, founded)
		}
		if err == nil {
			err = p.write(dir, installedFile, []byte(what))
		}
		if err != nil {
			return nil, err
		}
	}
	cfg.Checkpoint = s.Checkpoint(founded)
	return store.Open(cfg)
}

// checkRoom also wants room for the journal, without which the volume would not mount.
func (p *Place) checkRoom(needs int64, what, or string) error {
	needs += 2 * SegmentBytes
	if room, err := p.FS.GetDiskUsage(p.Disks); err == nil && room.AvailBytes < uint64(needs) {
		return fmt.Errorf("the snapshot's %s needs at least %d MiB, and %s has %d MiB free: make room, or "+
			"restore to another disk%s", what, needs>>20+1, p.Disks, room.AvailBytes>>20, or)
	}
	return nil
}

// read returns a small file; "" if it cannot.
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

// write makes a durable file.
func (p *Place) write(dir, name string, content []byte) error {
	f, err := p.FS.Create(filepath.Join(dir, name), disk.Category)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Sync(), f.Close(), disk.SyncDir(p.FS, dir))
}

// remove removes names durably, in their order.
func (p *Place) remove(dir string, names ...string) error {
	for _, name := range names {
		if err := errors.Join(p.FS.RemoveAll(filepath.Join(dir, name)), disk.SyncDir(p.FS, dir)); err != nil {
			return err
		}
	}
	return nil
}
