package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/tiering/pack"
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
	// Origin, if it is set, is where the replica finds its content later: Found brings the metadata alone.
	Origin *pack.Origin
	// CacheBytes is the size of the metadata cache during the restore; 0 means the store's default.
	CacheBytes int64
	// AcceptDataLoss, if it is set, lets the restore complete although packs are missing or corrupt.
	// It is called with what is lost, before the replica is created. If it is nil, such a restore
	// fails with that error.
	AcceptDataLoss func(*restore.DataLossError)
}

// SegmentBytes of the journal of a new disk directory.
const SegmentBytes = 16 << 20

// founded is the position in a new volume's log of what a snapshot had.
const restoredIndex record.Index = 1

// unfinished is a file in a replica's directory while a store is moved there. Nobody was told of the replica yet.
const unfinishedFile = "restoring"

// Found makes a replica of a snapshot, in a disk directory of its own, and names both. They are durable, and
// nobody serves them: the caller makes the Volume object. After an error, the next Found
// resumes from the staging directory, provided that the metadata was complete. The volume's epochs
// must continue after s.Position, which Found may advance.
func CreateReplica(ctx context.Context, s *restore.Snapshot, p Place) (diskName string, id diskdir.ID, err error) {
	lock, err := p.lockStaging()
	if err != nil {
		return "", 0, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if err = p.stage(ctx, s, nil); err == nil {
		diskName, id, err = p.placeReplica(s)
	}
	if err = p.explainFull(err); err != nil && (ctx.Err() != nil || p.resumable()) {
		return "", 0, err
	}
	return diskName, id, errors.Join(err, p.FS.RemoveAll(p.Staging()))
}

// settle makes a replica of what is staged.
func (p *Place) placeReplica(s *restore.Snapshot) (diskName string, id diskdir.ID, err error) {
	dir, diskName, err := p.openFreeDir()
	if err != nil {
		return "", 0, err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	if id, err = diskdir.NewID(p.Rand); err != nil {
		return "", 0, err
	}
	path := dir.ReplicaPath(id)
	if err = errors.Join(p.FS.MkdirAll(path, 0o700), p.write(path, unfinishedFile, nil)); err == nil {
		err = p.move(s, dir, id)
	}
	if err == nil {
		err = p.remove(path, unfinishedFile)
	}
	if err != nil {
		return "", 0, errors.Join(err, p.FS.RemoveAll(path))
	}
	return diskName, id, nil
}

// free opens a disk directory without replicas that nobody serves. What a restore left that was killed is removed.
func (p *Place) openFreeDir() (*diskdir.Dir, string, error) {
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
			if _, err := p.FS.Stat(filepath.Join(replicas, id, unfinishedFile)); err != nil {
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

func (p *Place) move(s *restore.Snapshot, dir *diskdir.Dir, id diskdir.ID) (err error) {
	replica, err := dir.CreateReplica(diskdir.ReplicaInfo{Replica: id, Group: p.Group, VolumeUID: p.UID, Volume: p.Volume})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, replica.Close()) }()
	if err := p.remove(p.Staging(), installedFile); err != nil {
		return err
	}
	for _, name := range []string{"meta", "arena"} {
		if err := p.FS.Rename(filepath.Join(p.Staging(), name), filepath.Join(replica.Path(), name)); err != nil {
			return err
		}
	}
	if p.Origin != nil {
		b, err := p.Origin.Seal(p.Keys, p.Rand)
		if err == nil {
			err = p.write(replica.Path(), pack.OriginFile, b)
		}
		if err != nil {
			return err
		}
	}
	return errors.Join(disk.SyncDir(p.FS, replica.Path()), disk.SyncDir(p.FS, p.Staging()),
		replica.SaveCheckpoint(s.Checkpoint(restoredIndex), 0)) // there is no journal
}
