package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
)

// Seed moves the store of a demoted volume's former replica into the staging directory. from is the
// replica's disk directory. Seed does nothing if there is a staged store already, and returns
// diskdir.ErrInUse until the replica is closed. After any other error, the standby starts empty.
func (p *Place) Seed(ctx context.Context, from string, id diskdir.ID) (err error) {
	if p.followed().Volume != "" {
		return nil
	} else if _, err := p.FS.Stat(diskdir.ArenaPath(from, id)); err != nil {
		return err
	}
	dir, err := diskdir.Open(p.FS, from, p.Tenant, SegmentBytes, p.Rand)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	r, err := dir.OpenReplica(id)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	if r.Info().VolumeUID != p.UID || r.Info().Group == p.Group {
		return fmt.Errorf("replica %s is not a former replica of volume %s", id, p.Volume)
	} else if err := p.discardFollowed(); err != nil {
		return err
	}
	if err := p.moveStore(ctx, r.Path(), p.Staging()); err != nil {
		return errors.Join(err, p.discardFollowed())
	}
	return p.saveFollowed(followed{Checkpoint: r.Checkpoint(), Site: r.Info().Group.String()})
}

// moveStore durably moves a closed store to another directory. It copies the store if that directory has
// another disk or project quota.
func (p *Place) moveStore(ctx context.Context, from, to string) error {
	for _, name := range storeFiles() {
		from, to := filepath.Join(from, name), filepath.Join(to, name)
		err := p.FS.Rename(from, to)
		if errors.Is(err, syscall.EXDEV) {
			err = p.copyTree(ctx, from, to)
		}
		if err != nil && (name != store.SealFileName || !errors.Is(err, fs.ErrNotExist)) {
			return err
		}
	}
	return errors.Join(disk.SyncDir(p.FS, to), disk.SyncDir(p.FS, from))
}

func (p *Place) copyTree(ctx context.Context, from, to string) error {
	info, err := p.FS.Stat(from)
	if err != nil {
		return err
	} else if !info.IsDir() {
		return p.copySparse(ctx, from, to, info.Size())
	}
	names, err := p.FS.List(from)
	err = errors.Join(err, p.FS.MkdirAll(to, 0o700))
	for i := 0; i < len(names) && err == nil; i++ {
		err = p.copyTree(ctx, filepath.Join(from, names[i]), filepath.Join(to, names[i]))
	}
	return errors.Join(err, disk.SyncDir(p.FS, to))
}

// copySparse copies a file, and leaves holes for its blocks of zeros.
func (p *Place) copySparse(ctx context.Context, from, to string, size int64) error {
	in, err := p.FS.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := p.FS.OpenReadWrite(to, disk.Category)
	if err != nil {
		return err
	}
	chunk, zeros := make([]byte, record.ChunkSize), make([]byte, record.BlockSize)
	for at := int64(0); at < size && err == nil; {
		chunk = chunk[:min(int64(len(chunk)), size-at)]
		_, err = in.ReadAt(chunk, at)
		err = cmp.Or(err, ctx.Err(), p.checkFreeWithJournal(record.ChunkSize, "content"))
		for block := range slices.Chunk(chunk, record.BlockSize) {
			if last := at+int64(len(block)) == size; err == nil && (last || !bytes.Equal(block, zeros)) {
				_, err = out.WriteAt(block, at)
			}
			at += int64(len(block))
		}
	}
	return errors.Join(err, out.Sync(), out.Close())
}
