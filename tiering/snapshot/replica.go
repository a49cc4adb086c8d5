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
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// Place describes where and how the first replica of a restored volume is created.
type Place struct {
	FS     disk.FS
	Disks  string // parent of the tenant's disk directories on the node
	Tenant string
	Volume string // name of the Volume object
	UID    string // UID of the Volume object
	Group  diskdir.ID
	Keys   *seal.Keys // keys of the new volume; nil if it is unencrypted
	Rand   io.Reader
	Logger *slog.Logger
	// Origin, if set, makes the restore lazy: CreateReplica restores only the metadata, and the
	// replica later fetches its data from this snapshot.
	Origin *pack.Origin
	// MustFit makes a lazy restore fail unless the disk has space for all content.
	MustFit bool
	// CheckFrozen, if set, is called by Queue.Clone once the source is frozen. An error ends the clone.
	CheckFrozen func(context.Context) error
	// CacheBytes is the size of the metadata cache during the restore; 0 means the store's default.
	CacheBytes int64
	// AcceptDataLoss, if set, lets the restore complete although packs are missing or corrupt. It
	// is called with a description of the loss before the replica is created. If it is nil, such a
	// restore fails with the DataLossError.
	AcceptDataLoss func(*restore.DataLossError)
}

// SegmentBytes is the journal segment size of a new disk directory.
const SegmentBytes = 16 << 20

// restoredIndex is the log index at which a new volume has the state of its snapshot.
const restoredIndex record.Index = 1

// unfinishedFile is a marker in a replica's directory while the staged store is being moved there.
// Nothing refers to such a replica yet.
const unfinishedFile = "restoring"

// CreateReplica restores a snapshot into a disk directory of its own and returns the directory name
// and the replica ID. The replica is durable but not served yet; the caller creates the Volume
// object. After an error, the next call resumes from the staging directory, provided that the
// metadata was complete. The volume's epochs must continue after s.Position, which CreateReplica
// may advance.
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

// placeReplica moves the staged store into a new replica.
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
		err = p.move(s.Checkpoint(restoredIndex), dir, id)
	}
	if err == nil {
		err = p.remove(path, unfinishedFile)
	}
	if err != nil {
		return "", 0, errors.Join(err, p.FS.RemoveAll(path))
	}
	return diskName, id, nil
}

// openFreeDir opens a disk directory that is not in use and has no replicas. It removes unfinished
// replicas that a killed restore left behind.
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
		names, _ := p.FS.List(replicas) // the directory does not exist before the first replica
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

func (p *Place) move(at store.Checkpoint, dir *diskdir.Dir, id diskdir.ID) (err error) {
	replica, err := dir.CreateReplica(diskdir.ReplicaInfo{Replica: id, Group: p.Group, VolumeUID: p.UID, Volume: p.Volume})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, replica.Close()) }()
	if err := p.remove(p.Staging(), installedFile, followedFile); err != nil {
		return err
	}
	if err := p.moveStore(context.Background(), p.Staging(), replica.Path()); err != nil {
		return err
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
	return replica.SaveCheckpoint(at, 0) // the replica has no journal records yet
}
