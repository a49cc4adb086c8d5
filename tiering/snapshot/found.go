package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/sidecar/replication/diskdir"
	"github.com/remora-storage/remora/tiering/restore"
)

// Place is where the first replica of a volume goes.
type Place struct {
	FS     disk.FS
	Disks  string // directory of the tenant's disk directories on the node
	Tenant string
	Volume string // name of the Volume object
	UID    string // of that
	Group  diskdir.ID
	Keys   *seal.Keys // of the new volume; nil: sealing is off
	Rand   io.Reader
	Logger *slog.Logger
}

// SegmentBytes of the journal of a new disk directory.
const SegmentBytes = 16 << 20

// founded is the position in a new volume's log of what a snapshot had.
const founded record.Index = 1

// unfinished is a file in a replica's directory while a snapshot is restored there. Nobody was told of the replica yet.
const unfinished = "restoring"

// Found makes a replica that has all of a snapshot, in a disk directory of its own, and names both. They are durable, and nobody serves them: the
// caller makes the Volume object. With an error nothing is left.
func Found(ctx context.Context, s *restore.Snapshot, p Place) (diskName string, id diskdir.ID, err error) {
	dir, diskName, err := p.free()
	if err != nil {
		return "", 0, err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	needs := uint64(s.Blocks) * record.BlockSize
	for _, page := range s.Pages {
		needs += uint64(page.Length)
	}
	if room, err := p.FS.GetDiskUsage(p.Disks); err == nil && room.AvailBytes < needs {
		return "", 0, fmt.Errorf("the snapshot needs at least %d MiB, and %s has %d MiB free: make room, or "+
			"restore to another disk", needs>>20+1, p.Disks, room.AvailBytes>>20)
	}
	if id, err = diskdir.NewID(p.Rand); err != nil {
		return "", 0, err
	}
	path := dir.ReplicaPath(id)
	if err = p.mark(path); err == nil {
		err = p.fill(ctx, s, dir, id)
	}
	if err == nil {
		err = errors.Join(p.FS.Remove(filepath.Join(path, unfinished)), disk.SyncDir(p.FS, path))
	}
	if err != nil {
		return "", 0, errors.Join(err, p.FS.RemoveAll(path))
	}
	return diskName, id, nil
}

// free opens a disk directory without replicas that nobody serves. What a restore left that was killed is removed.
func (p *Place) free() (*diskdir.Dir, string, error) {
	for n := 0; ; n++ {
		name := fmt.Sprintf("disk-%d", n)
		dir, err := diskdir.Open(p.FS, filepath.Join(p.Disks, name), p.Tenant, SegmentBytes, p.Rand)
		if errors.Is(err, diskdir.ErrInUse) || errors.As(err, new(*diskdir.NotOursError)) {
			continue
		}
		if err != nil {
			return nil, "", err
		}
		replicas := filepath.Join(dir.Path(), "replicas")
		names, _ := p.FS.List(replicas) // there is none before the first replica
		left := 0
		for _, id := range names {
			if _, err := p.FS.Stat(filepath.Join(replicas, id, unfinished)); err != nil {
				left++
			} else if err := p.FS.RemoveAll(filepath.Join(replicas, id)); err != nil {
				return nil, "", errors.Join(err, dir.Close())
			}
		}
		if left == 0 {
			return dir, name, nil
		}
		if err := dir.Close(); err != nil {
			return nil, "", err
		}
	}
}

// mark says that a replica is not one yet.
func (p *Place) mark(path string) error {
	if err := p.FS.MkdirAll(path, 0o700); err != nil {
		return err
	}
	f, err := p.FS.Create(filepath.Join(path, unfinished), disk.Category)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close(), disk.SyncDir(p.FS, path))
}

func (p *Place) fill(ctx context.Context, s *restore.Snapshot, dir *diskdir.Dir, id diskdir.ID) (err error) {
	replica, err := dir.CreateReplica(diskdir.ReplicaInfo{Replica: id, Group: p.Group, VolumeUID: p.UID, Volume: p.Volume})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, replica.Close()) }()
	cfg := store.Config{FS: p.FS, Dir: replica.Path(), Keys: p.Keys, Rand: p.Rand, Logger: p.Logger}
	if cfg.Checkpoint, err = s.Install(ctx, cfg, founded); err != nil {
		return err
	}
	to, err := store.Open(cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	at, err := to.EndReplay()
	save := func(at store.Checkpoint) error {
		if err := replica.SaveCheckpoint(at, 0); err != nil { // there is no journal
			return err
		}
		return to.Reclaim(at.Index, false)
	}
	if err == nil {
		err = save(at)
	}
	if err != nil {
		return err
	}
	return s.Fill(ctx, to, p.Keys, func() error {
		at, err := to.Checkpoint()
		if err != nil {
			return err
		}
		return save(at)
	})
}
